apiVersion: v1
kind: Namespace
metadata:
  name: trizone
  labels:
    # All pods meet the strictest Pod Security Standard.
    pod-security.kubernetes.io/enforce: restricted
