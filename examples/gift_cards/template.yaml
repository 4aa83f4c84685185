AWSTemplateFormatVersion: "2010-09-09"
Description: Storage for the gift card service

Resources:
  CardsTable:
    Type: AWS::DynamoDB::Table
    Properties:
      TableName: GiftCards
      BillingMode: PAY_PER_REQUEST
      AttributeDefinitions:
        - {AttributeName: code, AttributeType: S}
      KeySchema:
        - {AttributeName: code, KeyType: HASH}

Outputs:
  CardsTableArn:
    Value: !GetAtt CardsTable.Arn
