"""Topic configs that a system accepts or refuses."""

from collections.abc import Iterator
from itertools import product

from systems import DriverError, Settings
from tiered import TIERED as ON
from tiered import TierClient

ENABLE, COPY_OFF = "remote.storage.enable", "remote.log.copy.disable"
DELETE = "remote.log.delete.on.disable"
COMPACTED = [{"cleanup.policy": it} for it in ("compact", "compact,delete")]
ACCEPTED = "accepted"


def limits() -> Iterator[Settings]:
    for unit in ("ms", "bytes"):
        total, local, lag = (
            f"retention.{unit}",
            f"local.retention.{unit}",
            f"remote.copy.lag.{unit}",
        )
        for whole, part in product((-1, 1000), (-3, -2, -1, 0, 1000, 1001)):
            yield {total: whole, local: part}
        for whole, part in ((-1, -2), (-1, -1), (-1, 500), (1000, -2), (1000, 500)):
            for behind in (-2, -1, 0, 500, 501, 1001):
                yield {total: whole, local: part, lag: behind}
        for whole, part in ((-1, -2), (-1, -1), (-1, 500), (1000, -2), (1000, 500), (1000, 1000)):
            yield {COPY_OFF: "true", total: whole, local: part}
        yield {COPY_OFF: "true", total: 1000, lag: 1001}
    yield {"local.retention.ms": 30 * 86_400_000}
    yield from ({DELETE: "true"}, {COPY_OFF: "true"}, {"cleanup.policy": ""}, *COMPACTED)


def changes() -> Iterator[tuple[Settings, Settings]]:
    """A topic's configs, and a change to them. None deletes a key."""
    before: Settings
    for before, enable in product(({}, ON, {**ON, DELETE: "true"}), ("true", "false", None)):
        yield before, {ENABLE: enable}
        yield before, {ENABLE: enable, DELETE: "true"}
    yield {**ON, DELETE: "true"}, {ENABLE: "false", DELETE: None}
    yield {**ON, COPY_OFF: "true"}, {ENABLE: "false"}
    yield {**ON, COPY_OFF: "true"}, {COPY_OFF: "false"}
    for unit in ("ms", "bytes"):
        total, local, lag = (
            f"retention.{unit}",
            f"local.retention.{unit}",
            f"remote.copy.lag.{unit}",
        )
        short = {total: 1000, local: 500}
        for before in (short, {**ON, **short}):
            for change in ({total: 499}, {total: -1}, {local: 1001}, {local: -1}, {lag: 501}):
                yield before, change
            yield before, {COPY_OFF: "true"}
            yield before, {COPY_OFF: "true", local: -2}
        yield {**ON, **short, lag: 500}, {local: 499}
        yield {total: 1000, local: 1001}, ON
        yield {**ON, **short}, {ENABLE: "false", DELETE: "true", total: 499}
    for policy in COMPACTED:
        yield ON, policy
        yield policy, ON


def text(configs: Settings) -> str:
    return " ".join(f"{key}={value}" for key, value in configs.items()) or "nothing"


def answers(client: TierClient) -> dict[str, str]:
    """ACCEPTED or the error of each request, and the defaults."""

    def answer(op: str, topic: str, configs: Settings) -> str:
        try:
            client(op, topic=topic, replicas=[[1]], configs=configs, dry=topic == "dry")
        except DriverError as error:
            return str(error).removeprefix(f"{op}: ")
        return ACCEPTED

    found = {}
    for configs in ({**tiering, **it} for tiering in (ON, {}) for it in limits()):
        found[f"create {text(configs)}"] = answer("create", "dry", configs)
    for number, (before, change) in enumerate(changes()):
        topic = f"configs-{number}"
        result = answer("create", topic, before)
        result = answer("configure", topic, change) if result == ACCEPTED else f"create {result}"
        found[f"alter {text(before)} with {text(change)}"] = result
    client.create("defaults", [[1]], {})
    for key, value in client("configs", topic="defaults").items():
        if key.startswith(("remote.", "local.")):
            found[f"default of {key}"] = value
    return found


def differences(kafka: TierClient, kontiki: TierClient) -> list[str]:
    """Compares codes, not messages. Kontiki also tiers compacted topics."""
    expected, found = answers(kafka), answers(kontiki)
    assert len(set(expected.values())) > 10, f"Kafka gives few distinct answers: {expected}"
    print(f"        compared {len(expected)} answers about configs", flush=True)
    return [
        f"{request}: Kafka: {answer}; Kontiki: {found.get(request)}"
        for request, answer in expected.items()
        if found.get(request, "").split(":")[0]
        != (ACCEPTED if "cleanup.policy=compact" in request else answer.split(":")[0])
    ]
