"""FastAPI and Celery see the annotations of a decorated function, even of a type that is defined later."""

import pytest

import redislock

pydantic = pytest.importorskip("pydantic")


@pytest.fixture(params=["locked", "once", "rate_limit"])
def charge(request):
    options = {"once": {"ttl": 60}, "rate_limit": {"rate": 5, "per": 60}}.get(request.param, {})
    with redislock.Client("memory://") as client:

        @getattr(client, request.param)("order:{order.id}", **options)
        def charge(order: Order, factor: int) -> int:
            return order.cents * factor

        class Order(pydantic.BaseModel):
            id: int
            cents: int

        yield charge


def test_fastapi_converts_the_arguments(charge):
    app = pytest.importorskip("fastapi").FastAPI()
    app.post("/charge")(charge)
    with pytest.importorskip("fastapi.testclient").TestClient(app) as http:
        assert http.post("/charge?factor=2", json={"id": 1, "cents": 5}).json() == 10
        assert http.post("/charge?factor=two", json={"id": 2, "cents": 5}).status_code == 422


def test_celery_converts_the_arguments(charge):
    with pytest.importorskip("celery").Celery(set_as_current=False) as app:
        task = app.task(charge, pydantic=True, shared=False)
        assert task.apply([{"id": 1, "cents": 5}, 2]).get() == 10
