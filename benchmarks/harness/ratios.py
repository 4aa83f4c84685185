"""Reports the cost of a feature as the ratio of the rates with and without it. Pure."""

import math
import statistics
from collections.abc import Sequence


def ratio_line(title: str, plain: Sequence[float], with_feature: Sequence[float]) -> str:
    """Format the median of the rounds' ratios of the rate with a feature to the rate without it.

    The range is the median's 95% confidence interval by ranks. With up to eight rounds, it covers all of them.
    """
    ratios = sorted(rate / plain_rate for rate, plain_rate in zip(with_feature, plain, strict=True))
    outside = max(0, math.floor((len(ratios) - 1.96 * math.sqrt(len(ratios)) + 1) / 2) - 1)
    return (
        f"{title}: {statistics.median(ratios):.2f} of without"
        f" ({ratios[outside]:.2f} to {ratios[-1 - outside]:.2f}),"
        f" {statistics.median(with_feature):,.0f}/s beside {statistics.median(plain):,.0f}/s"
    )
