"""A run on real processes whose scenario has faults for single requests."""

import json
import subprocess
import sys
from pathlib import Path

import pytest

pytestmark = [pytest.mark.cluster, pytest.mark.timeout(180), pytest.mark.rotating("chaos")]

SCENARIO = """\
name: requests
about: Writes conflict, are denied, or lose their responses.
seconds: 3
settings: {partitions: {count: 1}}
workload: {registers: {clients: 3}, counters: {}}
faults:
  - {fault: request, kind: conflict, at: 0, for: 3}
  - {fault: request, kind: error, error: AccessDeniedException, at: 0, for: 3}
  - {fault: request, kind: lost-response, probability: 0.5, at: 0, for: 3}
  - {fault: request, kind: throttle, table: misspelled, at: 0, for: 3}
"""


def test_scenario_fails_if_an_injected_fault_matches_no_request(tmp_path: Path) -> None:
    (tmp_path / "a.yaml").write_text(SCENARIO)
    arguments = ["run", tmp_path / "a.yaml", "--json", "--report", tmp_path / "report"]
    done = subprocess.run(
        [sys.executable, "-m", "trizone_server", "chaos", *arguments], capture_output=True, text=True, check=False
    )
    assert done.returncode == 1, done
    result = json.loads(done.stdout)
    (failed,) = [check for check in result["verdicts"] + result["expectations"] if not check["held"]]
    assert failed["detail"] == "throttle on any operation of misspelled matched no request, so it tested nothing"
    assert (result["passed"], result["correctness"]) == (False, "undecided")
    errors = str(result["errors"])
    for code in ("TransactionConflictException", "AccessDeniedException", "InternalServerError"):
        assert code in errors
