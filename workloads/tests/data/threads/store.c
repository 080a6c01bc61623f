/* A durable key-value store with one thread for each connection, and two optional races.
 *
 *     store PORT DATA_DIR [early-sequence|stale-fill]
 *
 * Keys have versions, which a background thread prunes, and a cache of their latest value.
 * - early-sequence: a read chooses its sequence number before it keeps versions from being pruned, as in
 *   https://github.com/facebook/rocksdb/pull/1816.
 * - stale-fill: a read fills the cache although a write has completed meanwhile, as in
 *   https://github.com/near/nearcore/pull/14987.
 */
#define _GNU_SOURCE
#include <arpa/inet.h>
#include <fcntl.h>
#include <pthread.h>
#include <signal.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

enum { BUCKETS = 4096, MISSING = -1 };

struct version {
    long sequence, value;
    struct version *older;
};

struct key {
    char name[48];
    struct version *newest;
    /* The number of reads that keep its versions from being pruned. */
    int pins;
    bool is_cached;
    long cached;
    struct key *next;
};

struct record {
    char name[48];
    long value;
};

static struct key *buckets[BUCKETS];
static long sequence;
static pthread_mutex_t table_lock = PTHREAD_MUTEX_INITIALIZER, log_lock = PTHREAD_MUTEX_INITIALIZER;
static int log_file;
static bool has_early_sequence, has_stale_fill;

static struct key *store_find(const char *name) {
    unsigned hash = 0;
    for (const char *c = name; *c; c++) hash = hash * 31 + *c;
    pthread_mutex_lock(&table_lock);
    struct key **key = &buckets[hash % BUCKETS];
    while (*key && strcmp((*key)->name, name)) key = &(*key)->next;
    if (!*key) {
        *key = calloc(1, sizeof **key);
        strcpy((*key)->name, name);
    }
    pthread_mutex_unlock(&table_lock);
    return *key;
}

static void store_apply(struct key *key, long value) {
    struct version *version = malloc(sizeof *version);
    pthread_mutex_lock(&table_lock);
    *version = (struct version){++sequence, value, key->newest};
    key->newest = version;
    key->is_cached = false;
    pthread_mutex_unlock(&table_lock);
}

static void store_log(const struct record *record) {
    if (write(log_file, record, sizeof *record) != sizeof *record || fdatasync(log_file)) abort();
}

static void store_set(const char *name, long value) {
    struct record record = {.value = value};
    strcpy(record.name, name);
    pthread_mutex_lock(&log_lock);
    store_log(&record);
    store_apply(store_find(name), value);
    pthread_mutex_unlock(&log_lock);
}

static bool store_read_cache(struct key *key, long *value) {
    pthread_mutex_lock(&table_lock);
    bool is_cached = key->is_cached;
    *value = key->cached;
    pthread_mutex_unlock(&table_lock);
    return is_cached;
}

/* Caches a value that was read at the sequence number `at`. */
static void store_fill_cache(struct key *key, long value, long at) {
    pthread_mutex_lock(&table_lock);
    if (has_stale_fill || !key->newest || key->newest->sequence <= at) {
        key->cached = value;
        key->is_cached = true;
    }
    pthread_mutex_unlock(&table_lock);
}

static long store_sequence(void) {
    pthread_mutex_lock(&table_lock);
    long current = sequence;
    pthread_mutex_unlock(&table_lock);
    return current;
}

static void store_pin(struct key *key) {
    pthread_mutex_lock(&table_lock);
    key->pins++;
    pthread_mutex_unlock(&table_lock);
}

static long store_read_and_unpin(struct key *key, long at) {
    pthread_mutex_lock(&table_lock);
    struct version *version = key->newest;
    while (version && version->sequence > at) version = version->older;
    long value = version ? version->value : MISSING;
    key->pins--;
    pthread_mutex_unlock(&table_lock);
    return value;
}

static long store_get(const char *name) {
    struct key *key = store_find(name);
    long value, at = 0;
    if (store_read_cache(key, &value)) return value;
    if (has_early_sequence) at = store_sequence();
    store_pin(key);
    if (!has_early_sequence) at = store_sequence();
    value = store_read_and_unpin(key, at);
    store_fill_cache(key, value, at);
    return value;
}

static void store_prune(void) {
    pthread_mutex_lock(&table_lock);
    for (int bucket = 0; bucket < BUCKETS; bucket++) {
        for (struct key *key = buckets[bucket]; key; key = key->next) {
            while (!key->pins && key->newest && key->newest->older) {
                struct version *old = key->newest->older;
                key->newest->older = old->older;
                free(old);
            }
        }
    }
    pthread_mutex_unlock(&table_lock);
}

/* Replays the log, and cuts off a last record that is incomplete. */
static void store_recover(void) {
    log_file = open("log", O_RDWR | O_CREAT | O_APPEND, 0644);
    struct record record;
    off_t length = 0;
    while (read(log_file, &record, sizeof record) == sizeof record && record.name[0]) {
        store_apply(store_find(record.name), record.value);
        length += sizeof record;
    }
    if (ftruncate(log_file, length) || fsync(log_file) || fsync(open(".", O_RDONLY))) abort();
}

static void *prune_periodically(void *unused) {
    while (!usleep(100000)) store_prune();
    return unused;
}

/* Serves `GET /KEY` and `PUT /KEY/VALUE`, which have no body. */
static void *serve(void *socket) {
    FILE *client = fdopen((long)socket, "r");
    char line[512], name[48] = "";
    long value = MISSING;
    bool is_write = false;
    while (fgets(line, sizeof line, client)) {
        if (sscanf(line, "PUT /%47[^/]/%ld", name, &value) == 2) is_write = true;
        if (sscanf(line, "GET /%47s", name) == 1) is_write = false;
        if (strcmp(line, "\r\n")) continue;
        if (is_write) store_set(name, value);
        else value = store_get(name);
        int length = snprintf(line, sizeof line, "%ld", value), status = value == MISSING ? 404 : 200;
        dprintf((long)socket, "HTTP/1.1 %d Done\r\nContent-Length: %d\r\n\r\n%s", status, length, line);
    }
    fclose(client);
    return NULL;
}

int main(int count, char **arguments) {
    if (count < 3 || chdir(arguments[2])) return 2;
    has_early_sequence = count > 3 && !strcmp(arguments[3], "early-sequence");
    has_stale_fill = count > 3 && !strcmp(arguments[3], "stale-fill");
    signal(SIGPIPE, SIG_IGN);
    store_recover();
    struct sockaddr_in address = {.sin_family = AF_INET, .sin_port = htons(atoi(arguments[1]))};
    int listener = socket(AF_INET, SOCK_STREAM, 0);
    setsockopt(listener, SOL_SOCKET, SO_REUSEADDR, &(int){1}, sizeof(int));
    if (bind(listener, (struct sockaddr *)&address, sizeof address) || listen(listener, 512)) return 1;
    pthread_t thread;
    pthread_create(&thread, NULL, prune_periodically, NULL);
    for (;;) {
        long client = accept(listener, NULL, NULL);
        if (client >= 0 && !pthread_create(&thread, NULL, serve, (void *)client)) pthread_detach(thread);
    }
}
