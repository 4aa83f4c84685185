"""How many examples the property tests run: Hypothesis profiles, which `--hypothesis-profile` selects."""

from hypothesis import HealthCheck, settings
from hypothesis.configuration import set_hypothesis_home_dir
from npm_packages import cache_root

_THOROUGH_EXAMPLES = 100


def register_profiles() -> None:
    """Register `quick` (the default), `thorough` and `explore`. Only `explore` generates new examples in each run."""
    # Otherwise, each worker in a fresh clone spends five seconds on Hypothesis's tables of characters and constants.
    set_hypothesis_home_dir(cache_root() / "hypothesis")
    # How fast examples are generated or run depends on the machine and its load, not on the code under test.
    common = settings(derandomize=True, deadline=None, suppress_health_check=[HealthCheck.too_slow])
    settings.register_profile("quick", common, max_examples=_THOROUGH_EXAMPLES // 5)
    settings.register_profile("thorough", common, max_examples=_THOROUGH_EXAMPLES)
    settings.register_profile("explore", common, max_examples=_THOROUGH_EXAMPLES, derandomize=False)
    settings.load_profile("quick")


def examples(thorough: int) -> int:
    """The number of examples or seeds in the current profile, for a test that runs this many in a thorough run."""
    return max(1, thorough * settings().max_examples // _THOROUGH_EXAMPLES)
