# Three nodes and a proxy on one machine. docs/guides/containers.md has the commands.
name: shanghai

x-environment: &environment
  SHANGHAI_RPC_ADDR: 0.0.0.0:5434
  SHANGHAI_JOIN: node1:5434,node2:5434,node3:5434
  SHANGHAI_CLUSTER_SECRET_FILE: /run/secrets/cluster-secret
  SHANGHAI_INITIAL_PASSWORD: &password ${POSTGRES_PASSWORD:?choose a password}

x-node: &node
  image: &image ${SHANGHAI_IMAGE:-shanghai:0.4.0}
  restart: unless-stopped
  stop_grace_period: 120s
  # A node sizes its caches by this limit.
  mem_limit: 2g
  secrets:
    - { source: cluster-secret, uid: "999", mode: 0400 }
  healthcheck:
    test: [CMD, curl, --fail, --silent, http://127.0.0.1:5480/ready]
    interval: 2s
    start_period: 2m

services:
  node1:
    <<: *node
    environment: { <<: *environment, SHANGHAI_ADVERTISE_ADDR: node1 }
    volumes: [node1:/var/lib/postgresql]
    ports: [127.0.0.1:5433:5432, 127.0.0.1:5480:5480]
  node2:
    <<: *node
    environment: { <<: *environment, SHANGHAI_ADVERTISE_ADDR: node2 }
    volumes: [node2:/var/lib/postgresql]
    ports: [127.0.0.1:5443:5432]
  node3:
    <<: *node
    environment: { <<: *environment, SHANGHAI_ADVERTISE_ADDR: node3 }
    volumes: [node3:/var/lib/postgresql]
    ports: [127.0.0.1:5453:5432]
  # Its sessions survive the loss of a node.
  proxy:
    <<: *node
    command: [shanghai, proxy]
    mem_limit: 1g
    environment:
      SHANGHAI_PROXY_NODES: node1:5432,node2:5432,node3:5432
      SHANGHAI_PROXY_SQL_ADDR: 0.0.0.0:5432
      SHANGHAI_PROXY_HTTP_ADDR: 0.0.0.0:5480
      SHANGHAI_PROXY_TLS_NAMES: proxy
      SHANGHAI_CLUSTER_SECRET_FILE: /run/secrets/cluster-secret
    ports: [127.0.0.1:6433:5432]
  # Mount your scripts at its /docker-entrypoint-initdb.d.
  initialize:
    image: *image
    command: [shanghai-initialize]
    environment:
      PGHOST: node1
      PGPASSWORD: *password
      POSTGRES_PASSWORD: *password
      POSTGRES_USER: ${POSTGRES_USER:-}
      POSTGRES_DB: ${POSTGRES_DB:-}
    depends_on:
      node1: { condition: service_healthy }

secrets:
  cluster-secret: { environment: CLUSTER_SECRET }

volumes:
  node1:
  node2:
  node3:
