"""Writes to a small table, and reads its metrics and hot keys from CloudWatch (docs/aws/cloudwatch.md).

trizone run -- python examples/table_metrics.py
"""

from datetime import UTC, datetime, timedelta

import boto3

dynamodb, cloudwatch = boto3.client("dynamodb"), boto3.client("cloudwatch")
dynamodb.create_table(
    TableName="Scores",
    KeySchema=[{"AttributeName": "player", "KeyType": "HASH"}],
    AttributeDefinitions=[{"AttributeName": "player", "AttributeType": "S"}],
    ProvisionedThroughput={"ReadCapacityUnits": 1, "WriteCapacityUnits": 1},
)
dynamodb.get_waiter("table_exists").wait(TableName="Scores", WaiterConfig={"Delay": 1})
dynamodb.update_contributor_insights(TableName="Scores", ContributorInsightsAction="ENABLE")
for player in ["ada"] * 8 + ["bob"] * 2:
    dynamodb.put_item(TableName="Scores", Item={"player": {"S": player}, "replay": {"B": bytes(102_000)}})

now = datetime.now(UTC)
window = {"StartTime": now - timedelta(minutes=5), "EndTime": now + timedelta(minutes=1), "Period": 600}
for namespace, metric in [("AWS/DynamoDB", "ConsumedWriteCapacityUnits"), ("Trizone/DynamoDB", "WriteThrottleEvents")]:
    found = cloudwatch.get_metric_statistics(
        Namespace=namespace,
        MetricName=metric,
        Dimensions=[{"Name": "TableName", "Value": "Scores"}],
        Statistics=["Sum"],
        **window,
    )
    print(namespace, metric, [point["Sum"] for point in found["Datapoints"]])

rules = dynamodb.describe_contributor_insights(TableName="Scores")["ContributorInsightsRuleList"]
accessed = next(rule for rule in rules if "-PKC-" in rule)
for contributor in cloudwatch.get_insight_rule_report(RuleName=accessed, **window)["Contributors"]:
    print(contributor["Keys"], contributor["ApproximateAggregateValue"])
