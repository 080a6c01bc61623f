// Fails in the way that its argument names.
#include <cassert>
#include <climits>
#include <cstdlib>
#include <cstring>
#include <optional>
#include <pthread.h>
#include <stdexcept>
#include <string>
#include <unistd.h>
#include <vector>

int shared;
void *put(void *unused) { shared = 1; return unused; }
void *get(void *unused) { return shared ? unused : &shared; }
template <void *(*access)(void *)> void *later(void *unused) { usleep(100000); return access(unused); }
void race(void *(*first)(void *), void *(*second)(void *)) {
    pthread_t a, b;
    pthread_create(&a, 0, first, 0);
    pthread_create(&b, 0, second, 0);
    pthread_join(b, 0);
    pthread_join(a, 0);
}
int read_freed() { int *row = new int(1); delete row; return *row; }
int read_optional() {
    alignas(8) char bytes[sizeof(std::optional<int>)];
    memset(bytes, 7, sizeof bytes);
    return reinterpret_cast<std::optional<int> *>(bytes)->has_value();
}
void smash(const char *text) { char name[4]; strcpy(name, text); }
struct Base { Base() { start(); } void start() { apply(); } virtual void apply() = 0; };
struct Derived : Base { void apply() {} };

int main(int count, char **words) {
    std::string how = words[1];
    if (how == "put-get") race(put, later<get>);
    if (how == "get-put") race(get, later<put>);
    if (how == "freed") return read_freed();
    if (how == "optional") return read_optional();
    if (how == "overflow") return INT_MAX - 1 + count;
    if (how == "throw") throw std::runtime_error("gap in the log");
    if (how == "assert") assert(count == 7);
    if (how == "index") return std::vector<int>(1)[count];
    if (how == "pure") Derived();
    if (how == "smash") smash("much longer than the buffer");
    if (how == "double-free") { void *row = malloc(8); free(row); free(row); }
    if (how == "bad-free") free((char *)calloc(64, 1) + 1);
}
