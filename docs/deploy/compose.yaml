# Three ZooKeepers, three meta servers and three replica servers, as a trial cluster. It runs on one
# machine, so it is not suitable for production. From the project's root:
#
#   docker build -t pegasus .
#   docker compose -p pegasus -f docs/deploy/compose.yaml up -d
#   docker compose -p pegasus -f docs/deploy/compose.yaml exec r1 pegasus shell -e "create temp; create_user root --admin"
#
# The dashboard is at https://localhost:34900. It accepts logins only over TLS, so the service "setup" writes certificates.

x-zookeeper: &zookeeper
  image: zookeeper:3.8
  restart: unless-stopped

# Without this interval, in hours, ZooKeeper never purges its logs.
x-purge: &purge
  ZOO_AUTOPURGE_PURGEINTERVAL: "1"
  ZOO_AUTOPURGE_SNAPRETAINCOUNT: "3"

x-pegasus: &pegasus
  image: pegasus
  restart: unless-stopped
  # Longer than stop-timeout.
  stop_grace_period: 90s
  ulimits:
    nofile: 65536

x-security: &security
  PEGASUS_META: m1:34601,m2:34601,m3:34601
  PEGASUS_AUTH: required
  PEGASUS_CLUSTER_SECRET_FILE: /setup/cluster/secrets/cluster.secret
  PEGASUS_ZOOKEEPER_AUTH_FILE: /setup/cluster/secrets/zookeeper.auth
  PEGASUS_TLS_CA: /setup/cluster/ca/ca.pem

services:
  setup:
    image: pegasus
    entrypoint: [
      pegasus,
      init,
      "m1,m2,m3,r1,r2,r3",
      --dir=/data/cluster,
      --executable=/usr/local/bin/pegasus,
    ]
    healthcheck: { disable: true }
    volumes: [setup:/data]

  zk1:
    <<: *zookeeper
    environment: &ensemble
      <<: *purge
      ZOO_MY_ID: "1"
      ZOO_SERVERS: >-
        server.1=zk1:2888:3888;2181 server.2=zk2:2888:3888;2181 server.3=zk3:2888:3888;2181
    volumes: [zk1:/data, zk1-log:/datalog]
  zk2:
    <<: *zookeeper
    environment: { <<: *ensemble, ZOO_MY_ID: "2" }
    volumes: [zk2:/data, zk2-log:/datalog]
  zk3:
    <<: *zookeeper
    environment: { <<: *ensemble, ZOO_MY_ID: "3" }
    volumes: [zk3:/data, zk3-log:/datalog]

  m1:
    <<: *pegasus
    command:
      - meta
      - --cluster=compose
      - --listen=m1:34601
      - --http=0.0.0.0:34900
      - --coordinator=zookeeper://zk1:2181,zk2:2181,zk3:2181/pegasus/compose
    depends_on:
      setup: { condition: service_completed_successfully }
      zk1: { condition: service_started }
      zk2: { condition: service_started }
      zk3: { condition: service_started }
    ports: ["127.0.0.1:34900:34900"]
    environment:
      <<: *security
      PEGASUS_TLS_CERT: /setup/cluster/hosts/m1/etc/server.pem
      PEGASUS_TLS_KEY: /setup/cluster/hosts/m1/etc/server.key
    volumes: ["m1:/data", "setup:/setup:ro"]
  m2:
    <<: *pegasus
    command:
      - meta
      - --cluster=compose
      - --listen=m2:34601
      - --http=0.0.0.0:34900
      - --coordinator=zookeeper://zk1:2181,zk2:2181,zk3:2181/pegasus/compose
    # The published server starts first and so becomes the leader.
    depends_on: { m1: { condition: service_healthy } }
    environment:
      <<: *security
      PEGASUS_TLS_CERT: /setup/cluster/hosts/m2/etc/server.pem
      PEGASUS_TLS_KEY: /setup/cluster/hosts/m2/etc/server.key
    volumes: ["m2:/data", "setup:/setup:ro"]
  m3:
    <<: *pegasus
    command:
      - meta
      - --cluster=compose
      - --listen=m3:34601
      - --http=0.0.0.0:34900
      - --coordinator=zookeeper://zk1:2181,zk2:2181,zk3:2181/pegasus/compose
    # The published server starts first and so becomes the leader.
    depends_on: { m1: { condition: service_healthy } }
    environment:
      <<: *security
      PEGASUS_TLS_CERT: /setup/cluster/hosts/m3/etc/server.pem
      PEGASUS_TLS_KEY: /setup/cluster/hosts/m3/etc/server.key
    volumes: ["m3:/data", "setup:/setup:ro"]

  r1:
    <<: *pegasus
    command:
      - replica
      - --cluster=compose
      - --listen=r1:34801
      - --shard-port=34802
      - --http=0.0.0.0:34900
    depends_on: [m1, m2, m3]
    environment:
      <<: *security
      PEGASUS_TLS_CERT: /setup/cluster/hosts/r1/etc/server.pem
      PEGASUS_TLS_KEY: /setup/cluster/hosts/r1/etc/server.key
    volumes: ["r1:/data", "setup:/setup:ro"]
  r2:
    <<: *pegasus
    command:
      - replica
      - --cluster=compose
      - --listen=r2:34801
      - --shard-port=34802
      - --http=0.0.0.0:34900
    depends_on: [m1, m2, m3]
    environment:
      <<: *security
      PEGASUS_TLS_CERT: /setup/cluster/hosts/r2/etc/server.pem
      PEGASUS_TLS_KEY: /setup/cluster/hosts/r2/etc/server.key
    volumes: ["r2:/data", "setup:/setup:ro"]
  r3:
    <<: *pegasus
    command:
      - replica
      - --cluster=compose
      - --listen=r3:34801
      - --shard-port=34802
      - --http=0.0.0.0:34900
    depends_on: [m1, m2, m3]
    environment:
      <<: *security
      PEGASUS_TLS_CERT: /setup/cluster/hosts/r3/etc/server.pem
      PEGASUS_TLS_KEY: /setup/cluster/hosts/r3/etc/server.key
    volumes: ["r3:/data", "setup:/setup:ro"]

volumes:
  setup:
  zk1:
  zk1-log:
  zk2:
  zk2-log:
  zk3:
  zk3-log:
  m1:
  m2:
  m3:
  r1:
  r2:
  r3:
