apiVersion: 1
providers:
  - name: trizone
    folder: Trizone
    type: file
    # The dashboards come from the repository. Changes made in the browser can only be saved as a copy.
    allowUiUpdates: false
    options: {path: /etc/trizone/dashboards}
