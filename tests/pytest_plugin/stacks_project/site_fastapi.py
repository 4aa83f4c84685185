"""Serves a module's functions with FastAPI."""

import inspect
from contextlib import asynccontextmanager

import aioboto3
import shop_visits
from fastapi import FastAPI, Response
from fastapi.concurrency import run_in_threadpool


def create(shop):
    @asynccontextmanager
    async def open_table(_app):
        async with aioboto3.Session().resource("dynamodb", region_name="us-east-1") as dynamodb:
            shop.table = await dynamodb.Table(shop.TABLE)
            yield

    app = FastAPI(lifespan=open_table if inspect.iscoroutinefunction(getattr(shop, "like", None)) else None)

    @app.post("/{action}")
    async def act(action: str, arguments: dict):
        # A synchronous function blocks the event loop, as it does in many projects.
        result = getattr(shop, action)(**arguments)
        return {"result": await result if inspect.isawaitable(result) else result}

    @app.middleware("http")
    async def middleware(request, call_next):
        if request.url.path == "/like":
            # The first request comes from a worker thread, and the later ones from the event loop.
            await run_in_threadpool(shop_visits.table.get_item, Key={"id": "member"}, ConsistentRead=True)
        if visitor := request.headers.get("visitor"):
            await run_in_threadpool(shop_visits.count, visitor)
        if (key := request.headers.get("idempotency-key")) and not await run_in_threadpool(shop_visits.claim, key):
            return Response(status_code=409)
        response = await call_next(request)
        if key:
            await run_in_threadpool(shop_visits.complete, key)
        return response

    return app
