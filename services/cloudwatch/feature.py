"""Registers contributor insights and the CloudWatch API."""

from typing import Final

from services.cloudwatch import insights_api
from services.cloudwatch.endpoint import CloudWatchEndpoint
from services.jobs.feature import Feature

CLOUDWATCH: Final = Feature(
    operations={
        "DescribeContributorInsights": insights_api.describe_contributor_insights,
        "ListContributorInsights": insights_api.list_contributor_insights,
        "UpdateContributorInsights": insights_api.update_contributor_insights,
    },
    rest_api=lambda cluster, _folder, tasks: CloudWatchEndpoint(cluster, tasks).take,
)
