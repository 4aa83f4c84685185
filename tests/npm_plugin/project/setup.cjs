// Without the cluster's endpoint, the client in shop.cjs would send its requests to AWS.
if (!/^https?:\/\/(127\.0\.0\.1|localhost):/.test(process.env.AWS_ENDPOINT_URL_DYNAMODB)) {
  throw new Error("the environment was not set before the project's setup file");
}
