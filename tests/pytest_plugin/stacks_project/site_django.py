"""Serves a module's functions with Django. Its SQL database says which module that is."""

import json
from importlib import import_module

import shop_visits
from django.db import connection
from django.http import HttpResponse, JsonResponse
from django.urls import path

SETTINGS = {
    "ROOT_URLCONF": __name__,
    "ALLOWED_HOSTS": ["*"],
    "MIDDLEWARE": [f"{__name__}.middleware"],
    # Each connection to this database has its own data.
    "DATABASES": {"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": ":memory:"}},
}


def act(request, action):
    with connection.cursor() as cursor:
        (shop,) = cursor.execute("SELECT name FROM shop").fetchone()
    return JsonResponse({"result": getattr(import_module(shop), action)(**json.loads(request.body))})


def middleware(get_response):
    def serve(request):
        if visitor := request.headers.get("visitor"):
            shop_visits.count(visitor)
        if (key := request.headers.get("idempotency-key")) and not shop_visits.claim(key):
            return HttpResponse(status=409)
        response = get_response(request)
        if key:
            shop_visits.complete(key)
        return response

    return serve


urlpatterns = [path("<action>", act)]
