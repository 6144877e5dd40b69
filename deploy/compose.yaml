# Lends this machine to a network as a provider: see docs/guides/machines/hosting.md. In the root of the repository:
#   QUORATE_INVITATION=$(cat invitation.txt) docker compose -f deploy/compose.yaml up --build --detach
name: quorate
services:
  provider:
    build:
      context: ..
      dockerfile: deploy/Containerfile
    # Options of `quorate node join`. No port is published, so the node makes only outgoing connections.
    # To lend less, add options such as `--cpu-cores, "2"` before the first start.
    command: [--listen, none, --runtimes, auto]
    environment:
      # Only the first start needs it. If this file required it, `logs` and `down` would need it too.
      QUORATE_INVITATION: ${QUORATE_INVITATION:-}
    volumes:
      - data:/data
    restart: unless-stopped
    stop_grace_period: 30s
    logging:
      driver: local  # unlike the default, it deletes old lines
    cap_drop: [ALL]
    security_opt:
      - no-new-privileges:true
      # The jail of a native script needs user namespaces and its own /proc. For that, these three lines give up Docker's
      # filter of system calls, its AppArmor profile, and its masks over /proc and /sys. So code that escapes from its jail
      # can attack more of the kernel. Delete them to run scripts only in WebAssembly.
      - seccomp=unconfined
      - apparmor=unconfined
      - systempaths=unconfined  # old releases of Compose, such as 2.5, reject this one
volumes:
  data:
