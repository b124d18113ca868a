# Five nodes in three regions. Run `deploy/configure deploy/cluster` to generate their
# configuration, and `deploy/image` to build the image.
version: "3.8"

x-node: &node
  image: tidegate
  restart: unless-stopped
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  stop_grace_period: 20s

services:
  # eu-central-1
  n1:
    <<: *node
    ports: ["127.0.0.1:7401:7401", "127.0.0.1:7801:7801"]
    volumes: ["./cluster/n1:/etc/tidegate:ro", "n1:/var/lib/tidegate"]
    healthcheck: {test: ["CMD", "/usr/bin/tidegate", "health", "127.0.0.1:7601"], interval: 5s, timeout: 4s, retries: 12}
  # eu-central-1
  n2:
    <<: *node
    ports: ["127.0.0.1:7402:7402", "127.0.0.1:7802:7802"]
    volumes: ["./cluster/n2:/etc/tidegate:ro", "n2:/var/lib/tidegate"]
    healthcheck: {test: ["CMD", "/usr/bin/tidegate", "health", "127.0.0.1:7602"], interval: 5s, timeout: 4s, retries: 12}
  # eu-central-1
  n3:
    <<: *node
    ports: ["127.0.0.1:7403:7403", "127.0.0.1:7803:7803"]
    volumes: ["./cluster/n3:/etc/tidegate:ro", "n3:/var/lib/tidegate"]
    healthcheck: {test: ["CMD", "/usr/bin/tidegate", "health", "127.0.0.1:7603"], interval: 5s, timeout: 4s, retries: 12}
  # us-east-1
  n4:
    <<: *node
    ports: ["127.0.0.1:7404:7404", "127.0.0.1:7804:7804"]
    volumes: ["./cluster/n4:/etc/tidegate:ro", "n4:/var/lib/tidegate"]
    healthcheck: {test: ["CMD", "/usr/bin/tidegate", "health", "127.0.0.1:7604"], interval: 5s, timeout: 4s, retries: 12}
  # ap-southeast-2
  n5:
    <<: *node
    ports: ["127.0.0.1:7405:7405", "127.0.0.1:7805:7805"]
    volumes: ["./cluster/n5:/etc/tidegate:ro", "n5:/var/lib/tidegate"]
    healthcheck: {test: ["CMD", "/usr/bin/tidegate", "health", "127.0.0.1:7605"], interval: 5s, timeout: 4s, retries: 12}

volumes:
  n1: {}
  n2: {}
  n3: {}
  n4: {}
  n5: {}
