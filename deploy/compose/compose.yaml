# Tidegate in front of Garage. Only Tidegate publishes ports.
#
# 1. Put the certificate for your host name in tls/tls.crt and tls/tls.key. User 10001 must be able
#    to read both, and to write to a directory for backups, which should be on another disk.
# 2. Write the settings:
#
#      (umask 077; cat >.env) <<END
#      TIDEGATE_IMAGE=registry.example.org/tidegate:0.2.0
#      S3_HOST=s3.example.org
#      BACKUP_DIR=/mnt/backups/tidegate
#      RPC_SECRET=$(openssl rand -hex 32)
#      STORE_KEY_ID=GK$(openssl rand -hex 12)
#      STORE_SECRET=$(openssl rand -hex 32)
#      END
#
# 3. Start both, and set up Garage once. Tidegate waits for that.
#
#      docker compose up --detach
#      . ./.env; garage() { docker compose exec -T garage /garage "$@"; }
#      garage layout assign --zone home --capacity 100G "$(garage node id --quiet | cut -d@ -f1)"
#      garage layout apply --version 1
#      garage key import --yes $STORE_KEY_ID $STORE_SECRET
#      garage key allow --create-bucket $STORE_KEY_ID
#
# 4. Get the first password, and sign in at https://S3_HOST:7481 as storage@prod.tidegate:
#
#      docker compose cp tidegate:/var/lib/tidegate/prod/storage.password .
services:
  garage:
    image: dxflrs/garage:v2.2.0
    restart: unless-stopped
    environment:
      GARAGE_RPC_SECRET: ${RPC_SECRET:?}
    volumes:
      - ./garage.toml:/etc/garage.toml:ro
      - garage:/var/lib/garage
    logging:
      driver: local

  tidegate:
    image: ${TIDEGATE_IMAGE:?}
    command: [serve, /var/lib/tidegate/prod]
    restart: unless-stopped
    depends_on: [garage]
    environment:
      TIDEGATE_GATEWAY_UPSTREAM: http://garage:3900
      TIDEGATE_UPSTREAM_ACCESS_KEY_ID: ${STORE_KEY_ID:?}
      TIDEGATE_UPSTREAM_SECRET_ACCESS_KEY: ${STORE_SECRET:?}
      TIDEGATE_GATEWAY_LISTEN: 0.0.0.0:7480
      TIDEGATE_GATEWAY_URL: https://${S3_HOST:?}
      TIDEGATE_GATEWAY_TLS_CERT: /etc/tidegate/tls.crt
      TIDEGATE_GATEWAY_TLS_KEY: /etc/tidegate/tls.key
      TIDEGATE_SERVE_BACKUP_TO: /backups
      # For `docker compose exec tidegate tidegate ...`.
      TIDEGATE_PROFILE: /var/lib/tidegate/prod/storage.toml
    ports: ["443:7480", "7481:7481"]
    volumes:
      - ./tls:/etc/tidegate:ro
      - tidegate:/var/lib/tidegate
      - ${BACKUP_DIR:?}:/backups
      # Large form uploads are spooled here.
      - /tmp
    read_only: true
    cap_drop: [ALL]
    stop_grace_period: 60s
    # This driver rotates the access log.
    logging:
      driver: local

volumes:
  garage:
  tidegate:
