# Prometheus for a cluster with authentication and TLS (docs/SECURITY.md). It scrapes every server process. The
# job name is the cluster's name in Grafana (grafana.json). A cluster without either needs no "scheme",
# "tls_config" and "basic_auth".
#
# The user needs no table permissions:  create_user prometheus

global:
  scrape_interval: 15s

rule_files: [alerts.yaml]

scrape_configs:
  - job_name: orders
    scheme: https
    tls_config:
      ca_file: /etc/prometheus/pegasus-ca.pem
    basic_auth:
      username: prometheus
      password_file: /etc/prometheus/pegasus.password
    # A target label named "role" would hide the label of pegasus_meta_role, which the alerts read.
    static_configs:
      - targets: ["10.0.0.1:34901", "10.0.0.2:34901", "10.0.0.3:34901"]
        labels: { component: meta }
      - targets: ["10.0.0.1:34911", "10.0.0.2:34911", "10.0.0.3:34911"]
        labels: { component: replica }
      # Proxies, and separate Redis gateways that were started with --http 10.0.0.5:34931:
      # - targets: ["10.0.0.4:34921"]
      #   labels: { component: proxy }
      # - targets: ["10.0.0.5:34931"]
      #   labels: { component: redis }
