# Three etcd members with every kind of mount that leads to the user's files. Two of them are in a profile.
x-member: &member
  image: ${TEST_NAME}
  environment:
    ETCD_LISTEN_CLIENT_URLS: http://0.0.0.0:2379
    ETCD_LISTEN_PEER_URLS: http://0.0.0.0:2380
    ETCD_INITIAL_CLUSTER: a=http://a:2380,b=http://b:2380,c=http://c:2380

services:
  a:
    <<: *member
    command: /etcd --name a --data-dir /state/a --advertise-client-urls http://a:2379 --initial-advertise-peer-urls http://a:2380
    volumes: ["./state:/state", "bound:/kept"]
  b:
    <<: *member
    profiles: [more]
    command: /etcd --name b --data-dir /state/b --advertise-client-urls http://b:2379 --initial-advertise-peer-urls http://b:2380
    volumes: ["./state:/state"]
    volumes_from: ["container:${TEST_NAME}"]
  c:
    <<: *member
    profiles: [more]
    command: /mounted --name c --data-dir /c --advertise-client-urls http://c:2379 --initial-advertise-peer-urls http://c:2380
    volumes: ["./missing:/c", "./root/etcd:/mounted", "./socket:/socket", "/anonymous"]
  inactive:
    image: no-such-image
    profiles: [other]

volumes:
  bound:
    driver_opts: { type: none, o: bind, device: "${TEST_FOLDER}/bound" }
