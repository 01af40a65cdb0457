"""How an action can end, other than with success."""


class Inapplicable(Exception):
    """The action has nothing to act on."""


class Failed(RuntimeError):
    """The cluster has failed a request, which may or may not have taken effect. `Run.request` judges whether a fault excuses it."""


class Violation(Exception):
    """The cluster has broken a rule, such as `bytes: wrong version`. Shrinking keeps the rule, so only `details` has names and numbers."""

    def __init__(self, rule: str, details: object) -> None:
        super().__init__(f"{rule}: {details}")
        self.rule, self.details = rule, str(details)
