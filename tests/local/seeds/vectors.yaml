Parameters:
  Dimensions:
    Type: Number
    Default: 2
Resources:
  Notes:
    Type: AWS::DynamoDB::Table
    Properties:
      TableName: notes
      BillingMode: PAY_PER_REQUEST
      AttributeDefinitions:
        - {AttributeName: id, AttributeType: S}
        - {AttributeName: tenant, AttributeType: S}
      KeySchema:
        - {AttributeName: id, KeyType: HASH}
      VectorIndexes:
        - IndexName: similar
          VectorAttribute: {AttributeName: v}
          Dimensions: !Ref Dimensions
          DistanceFunction: COSINE
          Projection: {ProjectionType: ALL}
          SearchSchema:
            - {AttributeName: tenant, SearchSchemaElementType: HASH}
