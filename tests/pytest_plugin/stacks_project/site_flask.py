"""Serves a module's functions with Flask. The middleware is a WSGI application around it."""

import shop_visits
from flask import Flask, g, request


def create(shop):
    app = Flask(__name__)

    @app.post("/<action>")
    def act(action):
        assert "action" not in g, "each request has its own context"
        g.action = action
        return {"result": getattr(shop, action)(**request.json)}

    return app


def with_middleware(app):
    def serve(environ, start_response):
        if visitor := environ.get("HTTP_VISITOR"):
            shop_visits.count(visitor)
        if (key := environ.get("HTTP_IDEMPOTENCY_KEY")) and not shop_visits.claim(key):
            start_response("409 Conflict", [])
            return
        chunks = list(app(environ, start_response))
        if key:
            shop_visits.complete(key)
        yield from chunks

    return serve
