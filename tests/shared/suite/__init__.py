"""How the tests run: the choice of cases and points, defaults, and the repetition after a pause."""
