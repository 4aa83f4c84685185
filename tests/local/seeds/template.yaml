AWSTemplateFormatVersion: 2010-09-09
Transform: AWS::Serverless-2016-10-31
Description: A café's orders
Parameters:
  Stage:
    Type: String
    Default: dev
  WithStream:
    Type: String
    Default: True
  ApiKey:
    Type: String
Mappings:
  Sizes:
    dev: {Reads: 7}
Conditions:
  IsProd: !Equals [!Ref Stage, prod]
  HasStream: !And [!Not [!Condition IsProd], !Equals [!Ref WithStream, "true"]]
Resources:
  Api:
    Type: AWS::Serverless::Function
    Properties:
      Role: !GetAtt Role.Arn
      Description: !Ref ApiKey
      Path: /*
  Orders:
    Type: AWS::DynamoDB::Table
    Properties:
      TableName: !Sub orders-${Stage}
      AttributeDefinitions:
        - {AttributeName: customer, AttributeType: S}
        - {AttributeName: number, AttributeType: N}
        - {AttributeName: status, AttributeType: S}
      KeySchema:
        - {AttributeName: customer, KeyType: HASH}
        - {AttributeName: number, KeyType: RANGE}
      ProvisionedThroughput: &throughput
        ReadCapacityUnits: !FindInMap [Sizes, !Ref Stage, Reads]
        WriteCapacityUnits: "5"
      GlobalSecondaryIndexes:
        - IndexName: !Join ["-", [by, status]]
          KeySchema:
            - {AttributeName: status, KeyType: HASH}
          Projection: {ProjectionType: ALL}
          ProvisionedThroughput:
            <<: *throughput
            WriteCapacityUnits: 2
        - !If [IsProd, {IndexName: !ImportValue other}, !Ref AWS::NoValue]
      StreamSpecification: !If [HasStream, {StreamViewType: NEW_IMAGE}, !Ref AWS::NoValue]
      TimeToLiveSpecification: {AttributeName: expires, Enabled: "true"}
      KinesisStreamSpecification: {StreamArn: !GetAtt Changes.Arn}
      Tags:
        - {Key: stage, Value: !Ref Stage}
        - {Key: api, Value: !Ref Api}
  Sessions:
    Type: AWS::Serverless::SimpleTable
  Audit:
    Type: AWS::Serverless::SimpleTable
    Condition: IsProd
