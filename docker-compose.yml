# Five kvnodes in containers: the same cluster that the lab runs as local processes.
#
#   ci/image                           builds the image locally, without pulling (or: docker compose build)
#   docker compose up -d               n1..n5 on http://127.0.0.1:8001 .. 8005
#   docker compose ps                  wait until they are healthy
#   docker compose down --volumes      stops the cluster and deletes its data
#
# `workloads run --cluster docker` does all of this and tests the cluster under faults.
# This file works with both docker-compose 1.29 and `docker compose` v2, so it has no
# `name:`, `version:` or `develop:`.
#
# Environment variables, and their defaults:
#   ORDEAL_IMAGE      the image to run                         ordeal/kvnode:latest
#   ORDEAL_SUBNET     first three bytes of the bridge's network 10.198.0
#   ORDEAL_PORT_1..5  the port of each node on 127.0.0.1        8001 .. 8005

x-kvnode: &kvnode
  image: ${ORDEAL_IMAGE:-ordeal/kvnode:latest}
  build:
    context: .
  # Docker must not restart a node that a test has killed: the test does that itself.
  restart: "no"
  # kvnode needs no privileges: no capabilities, no setuid, and nothing writable but its data.
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  read_only: true
  # kvnode finishes the requests in flight within their deadline, then exits.
  stop_grace_period: 5s
  healthcheck:
    # Exec form: the image has no shell.
    test: ["CMD", "/kvnode", "health", "--url", "http://127.0.0.1:8000"]
    interval: 2s
    timeout: 2s
    retries: 3
    start_period: 10s
  environment:
    # Addresses, not names: Docker's resolver forgets the name of a container that is down.
    KVNODE_CLUSTER: "\
      n1=${ORDEAL_SUBNET:-10.198.0}.11:8000:9000,\
      n2=${ORDEAL_SUBNET:-10.198.0}.12:8000:9000,\
      n3=${ORDEAL_SUBNET:-10.198.0}.13:8000:9000,\
      n4=${ORDEAL_SUBNET:-10.198.0}.14:8000:9000,\
      n5=${ORDEAL_SUBNET:-10.198.0}.15:8000:9000"
    KVNODE_DATA_DIR: /data
    KVNODE_LISTEN_HOST: 0.0.0.0
    # The ports are published on this machine's loopback only: no certificates, no tokens.
    KVNODE_INSECURE: "true"

services:
  n1:
    <<: *kvnode
    command: ["--node", "n1"]
    volumes: ["n1-data:/data"]
    ports: ["127.0.0.1:${ORDEAL_PORT_1:-8001}:8000"]
    networks:
      cluster:
        ipv4_address: ${ORDEAL_SUBNET:-10.198.0}.11

  n2:
    <<: *kvnode
    command: ["--node", "n2"]
    volumes: ["n2-data:/data"]
    ports: ["127.0.0.1:${ORDEAL_PORT_2:-8002}:8000"]
    networks:
      cluster:
        ipv4_address: ${ORDEAL_SUBNET:-10.198.0}.12

  n3:
    <<: *kvnode
    command: ["--node", "n3"]
    volumes: ["n3-data:/data"]
    ports: ["127.0.0.1:${ORDEAL_PORT_3:-8003}:8000"]
    networks:
      cluster:
        ipv4_address: ${ORDEAL_SUBNET:-10.198.0}.13

  n4:
    <<: *kvnode
    command: ["--node", "n4"]
    volumes: ["n4-data:/data"]
    ports: ["127.0.0.1:${ORDEAL_PORT_4:-8004}:8000"]
    networks:
      cluster:
        ipv4_address: ${ORDEAL_SUBNET:-10.198.0}.14

  n5:
    <<: *kvnode
    command: ["--node", "n5"]
    volumes: ["n5-data:/data"]
    ports: ["127.0.0.1:${ORDEAL_PORT_5:-8005}:8000"]
    networks:
      cluster:
        ipv4_address: ${ORDEAL_SUBNET:-10.198.0}.15

networks:
  cluster:
    driver: bridge
    ipam:
      config:
        - subnet: ${ORDEAL_SUBNET:-10.198.0}.0/24

volumes:
  n1-data:
  n2-data:
  n3-data:
  n4-data:
  n5-data:
