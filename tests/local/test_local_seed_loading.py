"""Loading seeds into real clusters."""

import json
import shutil
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

import pytest
from in_process_cli import run_trizone
from refusals import refused
from vector_requests import numbers

from dynamo.limits import TAGS_PER_TABLE_MAX
from dynamo.records import encode_record
from local.base.errors import EXIT_USAGE
from local.data_dir.folder import ClusterFolder
from local.seed.loading import INCOMPLETE_TAG, load_seed
from local.seed.model import Seed
from local.seed.reading import read_seed
from local.seed.remembered import Source, remember_seed, remembered_seed, unfinished_seed
from testbed.harness.cluster import LocalCluster
from testbed.harness.regions import LocalRegions, running_regions

pytestmark = [pytest.mark.cluster, pytest.mark.rotating("local", "services/reset.py", "testbed/harness")]

SEEDS = Path(__file__).parent / "seeds"
EAST, WEST = "us-east-2", "us-west-2"


@pytest.fixture(scope="module")
def root(tmp_path_factory: pytest.TempPathFactory) -> ClusterFolder:
    return ClusterFolder(tmp_path_factory.mktemp("regions"))


@pytest.fixture(scope="module")
def regions(root: ClusterFolder, tmp_path_factory: pytest.TempPathFactory) -> Iterator[LocalRegions]:
    with running_regions(tmp_path_factory.mktemp("clusters"), [EAST, WEST], secure=True) as running:
        for name, cluster in running.clusters.items():
            (root.path / name).symlink_to(cluster.data)
        root.remember_regions([EAST, WEST])
        yield running


def test_seed_creates_and_fills_tables_only_on_the_first_load(
    root: ClusterFolder, regions: LocalRegions, tmp_path: Path
) -> None:
    rows = "".join(f"ann,{number},open\n" for number in range(60))
    (tmp_path / "Orders.csv").write_text(f"customer,number,status\n{rows}")
    seed = read_seed([SEEDS / "template.yaml", tmp_path])
    east = regions.dynamodb(EAST)

    assert str(load_seed(seed, root, "eu-west-1")) == f"seeded tables orders-dev, Sessions with 60 items in {EAST}"
    assert east.scan(TableName="orders-dev", IndexName="by-status")["Count"] == 60
    assert east.describe_time_to_live(TableName="orders-dev")["TimeToLiveDescription"]["AttributeName"] == "expires"
    table = east.describe_table(TableName="orders-dev")["Table"]
    assert table["StreamSpecification"]["StreamViewType"] == "NEW_IMAGE"
    assert east.list_tags_of_resource(ResourceArn=table["TableArn"])["Tags"] == [{"Key": "stage", "Value": "dev"}]

    east.delete_item(TableName="orders-dev", Key={"customer": {"S": "ann"}, "number": {"N": "0"}})
    assert load_seed(seed, root).kept == ("orders-dev", "Sessions")
    assert east.scan(TableName="orders-dev", ConsistentRead=True)["Count"] == 59


def test_seed_loading_waits_for_a_lagging_vector_index(
    root: ClusterFolder, regions: LocalRegions, tmp_path: Path
) -> None:
    (tmp_path / "notes.json").write_text(json.dumps([{"id": str(n), "tenant": "t", "v": [1, n]} for n in range(30)]))
    east, data = regions.dynamodb(EAST), regions.clusters[EAST].data
    assert run_trizone("index", "delay", "500", "--data", data).code == 0
    try:
        load_seed(read_seed([SEEDS / "vectors.yaml", tmp_path]), root)
        tenant = {"SearchConditionExpression": "tenant = :t", "ExpressionAttributeValues": {":t": {"S": "t"}}}
        found = east.search_vectors(
            TableName="notes", IndexName="similar", SearchVector=numbers(1, 0), TopK=99, **tenant
        )
        assert len(found["SearchResults"]) == 30
    finally:
        assert run_trizone("index", "delay", "0", "--data", data).code == 0


def test_a_global_table_has_its_items_in_every_replica(
    root: ClusterFolder, regions: LocalRegions, tmp_path: Path
) -> None:
    (tmp_path / "songs.json").write_text('{"title": "Help!"}')
    # The template depends on the region, so it is read again for that of the cluster.
    load_seed(read_seed([SEEDS / "global.template.json", tmp_path], "eu-west-1"), root)
    assert regions.dynamodb(WEST).scan(TableName="songs", ConsistentRead=True)["Items"] == [{"title": {"S": "Help!"}}]


def test_partially_loaded_seed_is_completed_by_the_next_load(
    root: ClusterFolder, regions: LocalRegions, tmp_path: Path
) -> None:
    tags = [{"Key": f"k{number}", "Value": ""} for number in range(TAGS_PER_TABLE_MAX)]
    request = json.loads((SEEDS / "create_table.json").read_text()) | {"Tags": tags}
    (tmp_path / "table.json").write_text(json.dumps(request))
    (tmp_path / "stock.csv").write_text("id\n" + "".join(f"a{number}\n" for number in range(30)))
    (stock,) = (seed := read_seed([tmp_path])).tables
    east = regions.dynamodb(EAST)
    remember_seed(root, Source((tmp_path,)))

    def tag_keys() -> set[str]:
        arn = east.describe_table(TableName="stock")["Table"]["TableArn"]
        pages = east.get_paginator("list_tags_of_resource").paginate(ResourceArn=arn)
        return {tag["Key"] for page in pages for tag in page["Tags"]}

    broken = replace(stock, records=(*stock.records, encode_record({"id": {"N": "1"}})))
    with refused(EXIT_USAGE, "table.json:1: cannot seed the table 'stock'"):
        load_seed(Seed((broken,)), root)
    assert INCOMPLETE_TAG in tag_keys()
    assert unfinished_seed(root) == (tmp_path,)

    assert load_seed(seed, root).created == ("stock",)
    assert east.scan(TableName="stock", ConsistentRead=True)["Count"] == 30
    assert tag_keys() == {tag["Key"] for tag in tags}
    assert unfinished_seed(root) == ()


@pytest.mark.fast
def test_seed_loads_into_the_region_saved_in_the_data_directory(shared_cluster: LocalCluster, tmp_path: Path) -> None:
    folder = ClusterFolder(tmp_path)
    shutil.copy(ClusterFolder(shared_cluster.data).settings_path, folder.settings_path)
    remember_seed(folder, Source((SEEDS / "workbench.json",), "seed-test-1"))
    assert load_seed(read_seed(remembered_seed(folder)), folder).region == "seed-test-1"
    assert shared_cluster.dynamodb(region="seed-test-1").scan(TableName="books", ConsistentRead=True)["Count"] == 2
