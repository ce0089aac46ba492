"""How the tests run: the choice of cases, defaults, and the repetition after a pause."""
