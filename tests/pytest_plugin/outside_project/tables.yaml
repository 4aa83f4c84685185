Resources:
  Shop:
    Type: AWS::Serverless::SimpleTable
