# The additions to the Prometheus configuration. The rule group "etcd" needs the first job, and the group "bundlegen"
# needs the second one, with the health metrics of the hosts and those of `bundlegen status`.
rule_files: [alert-rules.yml]
scrape_configs:
  - job_name: etcd
    static_configs:
      - targets: ["10.0.0.6:2381", "10.0.0.7:2381", "10.0.0.8:2381"]
  - job_name: node
    static_configs:
      - targets: ["10.0.0.6:9100", "10.0.0.7:9100", "10.0.0.8:9100"]
