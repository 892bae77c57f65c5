# The readiness probe of both servers. Its arguments are ports that are open once the servers serve.
for port in "$@"; do : <"/dev/tcp/127.0.0.1/$port" || exit 1; done
# Kubernetes stops the next pod of a rollout when this one is ready, so a pod with a new template first waits
# for the whole cluster. A mere restart does not: an outage elsewhere must not take it out of its Services.
grep -qsx "$POD_REVISION" /data/pod_revision && exit 0
node bin/skerry.js cluster wait --within 15000 && echo "$POD_REVISION" >/data/pod_revision
