"""What the harness does for Django. It runs natively here: the import of Django in WebAssembly takes too long."""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path

import pytest

pytestmark = pytest.mark.slow

VISITS = """
from quorate.products.services.guest import for_django
for_django.application("inn.wsgi:application")
for_django.migrate()
for_django.migrate()
from django.test import Client
visitor = Client(enforce_csrf_checks=True, raise_request_exception=False, headers={"host": "inn.example"})
token = visitor.get("/admin/login/").cookies["csrftoken"].value
visitor.post("/admin/login/", {"username": "keeper", "password": "attic", "csrfmiddlewaretoken": token})
for path in ("/admin/auth/user/", "/static/admin/css/base.css", "/static/../manage.py", "/static/admin/"):
    print(visitor.get(path).status_code)
print(visitor.get("/fails").content.decode())
"""
SETTINGS = """
STATIC_ROOT = BASE_DIR / "collected"
PASSWORD_HASHERS = ["django.contrib.auth.hashers.MD5PasswordHasher"]
"""
MANIFEST = """
DEBUG = False
STORAGES = {"staticfiles": {"BACKEND": "django.contrib.staticfiles.storage.ManifestStaticFilesStorage"}}
"""
OWNER = {"DJANGO_SUPERUSER_USERNAME": "keeper", "DJANGO_SUPERUSER_PASSWORD": "attic"}


def visited(folder: Path, settings: str) -> subprocess.CompletedProcess[str]:
    pytest.importorskip("django")
    subprocess.run([sys.executable, "-m", "django", "startproject", "inn", folder], check=True)
    (folder / "inn/migrations").mkdir()
    added = {
        "settings.py": SETTINGS + settings,
        "urls.py": "urlpatterns.append(path('fails', lambda request: {}['hidden']))",
        "models.py": "from django.db import models\nclass Room(models.Model): ...",
        "migrations/__init__.py": "",
    }
    for name, text in added.items():
        with (folder / "inn" / name).open("a") as file:
            file.write(text)
    command = [sys.executable, "-c", VISITS]
    return subprocess.run(command, cwd=folder, env=os.environ | OWNER, capture_output=True, text=True)


@pytest.mark.parametrize("settings", ["", MANIFEST], ids=["debug", "production"])
def test_the_admin_works_and_only_the_log_has_an_error(tmp_path: Path, settings: str) -> None:
    done = visited(tmp_path, settings)
    assert done.stdout.splitlines()[1:5] == ["200", "200", "404", "404"], done.stderr
    assert ("hidden" in done.stdout, "KeyError: 'hidden'" in done.stderr) == (False, True)
    assert done.stderr.count("migrations applied") == 1


@pytest.mark.parametrize(
    ("settings", "fix"),
    [
        ("DATABASES['default']['ENGINE'] = 'django.db.backends.mysql'", "use django.db.backends.sqlite3"),
        ("INSTALLED_APPS.append('inn')", "no migration makes inn.Room; run: python manage.py makemigrations inn"),
    ],
)
def test_what_would_fail_at_a_visit_stops_the_start(tmp_path: Path, settings: str, fix: str) -> None:
    assert fix in visited(tmp_path, settings).stderr.splitlines()[-1]
