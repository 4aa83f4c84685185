apiVersion: 1
datasources:
  - name: Prometheus
    # The dashboards refer to the data source by this id.
    uid: trizone
    type: prometheus
    access: proxy
    url: http://prometheus:9090
    isDefault: true
    jsonData: {timeInterval: 5s, httpMethod: POST}
