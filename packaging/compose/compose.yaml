# Three Pickbox nodes on one machine. docs/reference/containers.md explains the steps:
#
#   mkdir -m 700 tokens
#   podman-compose up -d
#   podman-compose exec node1 pickbox token create --uses 2 -o /tokens/join
#
# An application mounts the volume of one node, and uses the directory `folder` in it.

x-node: &node
  image: localhost/pickbox:latest
  restart: unless-stopped
  stop_grace_period: 30s
  read_only: true
  # What it takes to keep owners, and to see whether a file is still being written.
  cap_drop: [ALL]
  cap_add: [CHOWN, DAC_OVERRIDE, FOWNER, FSETID, LEASE, SETGID, SETUID]

x-settings: &settings
  # With these, node1 creates a cluster only if the others have none.
  PICKBOX_PEER: node1:8001,node2:8001,node3:8001
  PICKBOX_TOKEN_FILE: /tokens/join

services:
  node1:
    <<: *node
    environment:
      <<: *settings
      PICKBOX_NODE_ID: node1
      PICKBOX_ADVERTISE: node1:8001
      PICKBOX_BOOTSTRAP: "true"
    volumes: ["node1:/data", "./tokens:/tokens:z"]

  node2:
    <<: *node
    environment:
      <<: *settings
      PICKBOX_NODE_ID: node2
      PICKBOX_ADVERTISE: node2:8001
    volumes: ["node2:/data", "./tokens:/tokens:z"]

  node3:
    <<: *node
    environment:
      <<: *settings
      PICKBOX_NODE_ID: node3
      PICKBOX_ADVERTISE: node3:8001
    volumes: ["node3:/data", "./tokens:/tokens:z"]

# Each holds the folder and the state of its node.
volumes:
  node1:
  node2:
  node3:
