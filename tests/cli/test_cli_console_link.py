"""When the link to the console carries the fault token."""

from pathlib import Path

import pytest

from cli.console_link import console_link
from local.data_dir.folder import ClusterFolder

pytestmark = pytest.mark.unit

SETTINGS = """\
nodes:
  - {id: n1, az: a, port: 7101, metrics_port: 7201}
  - {id: n2, az: b, port: 7102, metrics_port: 7202}
  - {id: n3, az: c, port: 7103, metrics_port: 7203}
routers: [{id: r1, az: a, http_port: 8000, grpc_port: 8001, metrics_port: 8002}]
"""


@pytest.mark.parametrize(
    ("has_faults", "is_terminal", "identifies_users", "fragment"),
    [
        (True, True, False, "fault-token=se%26cret"),
        (True, False, False, ""),
        (True, True, True, ""),
        (False, True, False, ""),
    ],
    ids=["macOS", "redirected", "Linux", "no fault injection"],
)
def test_console_link_has_the_fault_injection_token_only_on_macos(
    tmp_path: Path, has_faults: bool, is_terminal: bool, identifies_users: bool, fragment: str
) -> None:
    (tmp_path / "cluster.yaml").write_text(f"{SETTINGS}fault_injection: {{enabled: {has_faults}}}\n")
    (tmp_path / "fault-token").write_text("se&cret\n")
    link = console_link(ClusterFolder(tmp_path), is_terminal=is_terminal, identifies_users=identifies_users)
    assert link.partition("#")[::2] == ("http://127.0.0.1:8002/", fragment)
