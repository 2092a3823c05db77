#!/bin/sh
# Lets Prometheus scrape each file /data/*.prom. Then prints one line of JSON for each query on standard input.
# It runs in a layer of the lab, which has a network of its own.
set -eu

ip link set lo up
cd /data
cat >/tmp/prometheus.yml <<END
global: {scrape_interval: 2s, evaluation_interval: 1s}
rule_files: [/project/packaging/monitoring/ganeti-ha.rules.yml]
scrape_configs:
END
set -- *.prom
for file; do
  echo "- {job_name: $file, metrics_path: /$file, static_configs: [{targets: ['127.0.0.1:1816']}]}"
done >>/tmp/prometheus.yml

python3 -m http.server --bind 127.0.0.1 1816 >/dev/null 2>&1 &
exporter=$!
prometheus --config.file=/tmp/prometheus.yml --storage.tsdb.path=/tmp/tsdb --web.listen-address=127.0.0.1:9090 >&2 &
trap 'kill $exporter $!' EXIT

ask() {
  promtool query instant --format=json http://127.0.0.1:9090 "$1"
}

# After three scrapes of each file the alert rules have seen it, too. The test has the time limit.
until ask "count(sum_over_time(up[5m]) >= 3) == $#" 2>/dev/null | grep -q value; do sleep 1; done
while read -r query; do ask "$query"; done
