# Cluster settings for the jest presets, whose users' clients name arbitrary regions.
dynamodb_local: {shared_db: true, reject_ping: true}
