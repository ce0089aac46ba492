"""The pages about strategies: their lists are complete."""

from pathlib import Path

from redislock import sql

TOP = Path(__file__).parents[3]


def test_every_sql_strategy_is_listed():
    page = (TOP / "docs" / "explanation" / "strategies" / "README.md").read_text(encoding="utf-8")
    assert all(f"| [{name}](" in page for name in sql.STRATEGIES)
