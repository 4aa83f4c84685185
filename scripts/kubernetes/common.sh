# What hub.sh and machine.sh share. cluster.py starts each as the first process of new namespaces, so its exit ends
# all their other processes, and removes their mounts, links and firewall rules.
set -euo pipefail
[ $$ = 1 ] || { echo "$0 would change this host's network. Use: python -m scripts.kubernetes.cluster up" >&2; exit 2; }

# These addresses exist only in the cluster. Machine N is 10.77.0.1N, and its pods are in 10.78.N.0/24.
HUB=10.77.0.1
SERVICES=10.79.0.0/24
PAUSE_IMAGE=localhost/pause:1
# Without CAP_SYS_RESOURCE, as in many sandboxes, a process cannot lower its OOM score.
OOM_SCORE=$(cat /proc/self/oom_score_adj)
# Trade memory for processor time.
export GOGC=300

cd "$STATE"
# This is still the host's /proc, so it shows the process ID that the host knows.
read -r pid _ < /proc/self/stat
echo "$pid" > "$NAME.pid"
hostname "$NAME"
ip link set lo up

start() { "$@" >> "$LOGS/$NAME-$1.log" 2>&1 & }

# cluster.py limits how long this may take.
retry() { until "$@"; do sleep 0.5; done; }

route_to_other_machines() {
    for other in $(seq "$MACHINE_COUNT"); do
        [ "$other" = "$NUMBER" ] || ip route add "10.78.$other.0/24" via "10.77.0.1$other"
    done
}

# With these zeros, kube-proxy leaves the host's connection tracking limits alone.
start_proxy() {
    start kube-proxy --kubeconfig "$KUBECONFIG" --cluster-cidr 10.78.0.0/16 --oom-score-adj "$OOM_SCORE" \
        --conntrack-max-per-core 0 --conntrack-tcp-timeout-established 0 --conntrack-tcp-timeout-close-wait 0 "$@"
}

# While bash waits, it also reaps orphaned processes.
serve() { touch "$STATE/$NAME.ready"; sleep infinity; }
