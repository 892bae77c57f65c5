# The readiness probe of both servers. Its arguments are ports that are open once the servers serve.
for port in "$@"; do : <"/dev/tcp/127.0.0.1/$port" || exit 1; done
start="$(cat /proc/sys/kernel/random/boot_id) $(cut -d ' ' -f 22 /proc/1/stat)"
if ! grep -qsx "$POD_REVISION" /data/pod_revision; then
  # Kubernetes stops the next pod of a rollout when this one is ready, so it first waits for the whole cluster.
  node bin/skerry.js cluster wait --within 15000 || exit 1
  echo "$POD_REVISION" >/data/pod_revision
elif [ -n "${SKERRY_STORE_ADVERTISE_ADDRESS:-}" ] && ! grep -qsx "$start" /data/ready_start; then
  # The disruption budget counts ready pods, so a restarted store waits for its own replicas (exit code 1).
  # Any other failure is an outage elsewhere, which must not take the pod out of its Services.
  node bin/skerry.js cluster wait --within 15000 --host "${SKERRY_STORE_ADVERTISE_ADDRESS%:*}"
  [ $? != 1 ] || exit 1
fi
grep -qsx "$start" /data/ready_start || echo "$start" >/data/ready_start || true
