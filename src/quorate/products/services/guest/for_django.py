"""Does for a Django project what its host usually does: migrations, static files, host names and a superuser."""

from __future__ import annotations

import contextlib
import os
import re
import sys
import traceback
from importlib import import_module
from pathlib import Path
from typing import Any

from . import migration
from .failures import Unsupported

TEMPLATES_MAX = 100
"""So many are compiled before the first request."""
_PLAIN_STATIC = "django.contrib.staticfiles.storage.StaticFilesStorage"
_LATE_MODULES = ("db.models.sql.compiler", "shortcuts", "contrib.sites.requests", "contrib.staticfiles.storage")
_LATE_IN_ADMIN = ("contrib.admin.forms", "contrib.admin.views.main", "contrib.auth.views")
_PASSWORD = "DJANGO_SUPERUSER_PASSWORD"


def application(entry: str, settings: str = "") -> Any:
    """`entry` is module:name. A project without wsgi.py has only `settings`."""
    django: Any = import_module("django")
    setup = django.setup

    def adapted_setup(*arguments: Any, **options: Any) -> None:
        django.setup = setup
        _adapt_settings(_django("conf").settings)
        setup(*arguments, **options)

    django.setup = adapted_setup  # only then has wsgi.py chosen the settings
    if settings:
        os.environ.setdefault("DJANGO_SETTINGS_MODULE", settings)
    module, _, expression = (entry or "django.core.wsgi:get_wsgi_application()").partition(":")
    app = eval(expression, vars(import_module(module)))
    _adapt_library()
    with contextlib.suppress(_django("db").DatabaseError):  # a module may ask a table that the migration will make
        _warm()
    return app


def migrate(then: str = "") -> None:
    """`then` is what --migrate names."""
    for alias in _django("db").connections:
        if not _django("conf").settings.DATABASES[alias]["ENGINE"].endswith("dummy"):
            _migrate(alias)
    _django("urls").get_resolver().check()
    if _django("apps").apps.is_installed("django.contrib.admin") or _PASSWORD in os.environ:
        _make_superuser()
    if (zone := _django("conf").settings.TIME_ZONE) != "UTC" and sys.platform != "linux":  # a native app has zones
        sys.stderr.write(f"datetime.now() and date.today() give UTC here; for {zone}, use timezone.localtime()\n")
    if then:
        migration.migrate(then, None, [])
    _django("db").connections.close_all()


def static_files(get_response: Any) -> Any:
    """A middleware that gives what `collectstatic` would collect."""
    settings = _django("conf").settings
    has_finders = _django("apps").apps.is_installed("django.contrib.staticfiles")
    find, serve = _django("contrib.staticfiles.finders").find, _django("views.static").serve
    prefix = settings.STATIC_URL or "no path"

    def middleware(request: Any) -> Any:
        if request.method in ("GET", "HEAD") and request.path.startswith(prefix) and "/." not in request.path:
            path = request.path.removeprefix(prefix).lstrip("/")
            collected = settings.STATIC_ROOT and os.path.join(settings.STATIC_ROOT, path)
            if os.path.isfile(file := (has_finders and find(path)) or collected or ""):
                return serve(request, os.path.basename(file), os.path.dirname(file))
        return get_response(request)

    return middleware


def _django(name: str) -> Any:
    return import_module(f"django.{name}")


def _adapt_settings(settings: Any) -> None:
    for alias, database in settings.DATABASES.items():
        engine = database.get("ENGINE", "dummy")
        if not re.search("sqlite|dummy", engine):
            said = f"DATABASES[{alias!r}] uses {engine}, and a service has no sockets to reach a server"
            raise Unsupported(f"{said}; use django.db.backends.sqlite3, which the members replicate")
    settings.ALLOWED_HOSTS = ["*"]  # a gateway passes on only the host names of this service
    ours = f"{__name__}.static_files"
    given = [name for name in settings.MIDDLEWARE or () if name != ours]
    first = sum(name.endswith(("SecurityMiddleware", "CorsMiddleware")) for name in given[:2])
    settings.MIDDLEWARE = [*given[:first], ours, *given[first:]]
    # Without `collectstatic` there is no manifest of hashed names.
    if hasattr(settings, "STORAGES"):
        if "Manifest" in settings.STORAGES.get("staticfiles", {}).get("BACKEND", ""):
            settings.STORAGES["staticfiles"] = {"BACKEND": _PLAIN_STATIC}
    elif "Manifest" in settings.STATICFILES_STORAGE:
        settings.STATICFILES_STORAGE = _PLAIN_STATIC
    settings.FILE_UPLOAD_PERMISSIONS = None  # the state has no modes


def _adapt_library() -> None:
    # With DEBUG, the page of an error would show source and settings to every visitor.
    _django("views.debug").technical_500_response = _plain_error_page
    _django("template.context").BaseContext.__copy__ = _copy_of_context
    # Without it, Django would only mail the traceback, and no mail can leave.
    _django("utils.log").AdminEmailHandler.emit = lambda self, record: None
    if not _django("conf").settings.DEBUG:
        _django("core.signals").got_request_exception.connect(_log_error)


def _plain_error_page(request: Any, kind: type, *_: Any, status_code: int = 500) -> Any:
    text = f"the app failed with {kind.__name__}; its log says where\n"
    return _django("http").HttpResponse(text, status=status_code, content_type="text/plain")


def _log_error(**_: Any) -> None:
    traceback.print_exc(limit=-10)


def _copy_of_context(context: Any) -> Any:
    """Django before 5.2.8 copies a `super` object, which means something else since Python 3.14."""
    twin = object.__new__(type(context))
    vars(twin).update(vars(context), dicts=list(context.dicts))
    return twin


def _warm() -> None:
    """What Django loads at its first request, it would load here at every request."""
    settings = _django("conf").settings
    import_module("mimetypes").init()
    resolvers = [_django("urls").get_resolver()]
    for resolver in resolvers:
        resolvers += [inner for _, inner in resolver.namespace_dict.values()]
    for namespace in resolvers[0].namespace_dict:
        with contextlib.suppress(_django("urls").NoReverseMatch):  # also a miss fills the namespace's cache
            _django("urls").reverse(f"{namespace}:index")
    _django("utils.timezone").get_default_timezone()
    _django("utils.formats").get_format("DATE_FORMAT")
    has_admin = _django("apps").apps.is_installed("django.contrib.admin")
    for name in (*_LATE_MODULES, *(_LATE_IN_ADMIN if has_admin else ())):
        _django(name)
    for name in (
        settings.MESSAGE_STORAGE,
        settings.CSRF_FAILURE_VIEW,
        getattr(settings, "EMAIL_BACKEND", ""),
        settings.SESSION_SERIALIZER,
        *settings.AUTHENTICATION_BACKENDS,
    ):
        with contextlib.suppress(ImportError, RuntimeError):  # its app is not installed
            _django("utils.module_loading").import_string(name)
    _django("contrib.auth.hashers").get_hashers_by_algorithm()
    _django("contrib.auth.password_validation").get_default_password_validators()
    list(_django("contrib.staticfiles.finders").get_finders())
    for engine in _django("template").engines.all():
        getattr(getattr(engine, "engine", None), "template_context_processors", None)
        folders = sorted(map(Path, engine.template_dirs), key=lambda folder: ".packages" in folder.parts)
        names = [str(file.relative_to(folder)) for folder in folders for file in sorted(folder.rglob("*.html"))]
        for name in names[:TEMPLATES_MAX]:
            with contextlib.suppress(Exception):  # the page that uses it will say what is wrong
                engine.get_template(name)


def _migrate(alias: str) -> None:
    connection, apps = _django("db").connections[alias], _django("apps").apps
    recorder = _django("db.migrations.recorder").MigrationRecorder(connection)
    before = len(recorder.applied_migrations())
    _django("core.management").call_command("migrate", database=alias, run_syncdb=True, interactive=False, verbosity=0)
    if count := len(recorder.applied_migrations()) - before:
        sys.stderr.write(f"Django migrations applied: {count}\n")
    for model in apps.get_models(include_auto_created=True):
        if model._meta.can_migrate(connection) and _django("db").router.allow_migrate_model(alias, model):
            _require_columns(model._meta, connection)


def _require_columns(model: Any, connection: Any) -> None:
    with connection.cursor() as cursor:
        cursor.execute("SELECT lower(name) FROM pragma_table_xinfo(%s)", [model.db_table.strip('"')])
        columns = {name for (name,) in cursor.fetchall()}
    for field in model.local_concrete_fields:
        if field.column.lower() not in columns:
            what = f"{model.label}.{field.name}" if columns else model.label
            raise Unsupported(f"no migration makes {what}; run: python manage.py makemigrations {model.app_label}")


def _make_superuser() -> None:
    model = _django("contrib.auth").get_user_model()
    name = f"DJANGO_SUPERUSER_{model.USERNAME_FIELD.upper()}"
    if name in os.environ and _PASSWORD in os.environ:
        if not model._default_manager.filter(**{model.USERNAME_FIELD: os.environ[name]}).exists():
            os.environ.setdefault("DJANGO_SUPERUSER_EMAIL", "admin@localhost")
            _django("core.management").call_command("createsuperuser", interactive=False)
    elif name in os.environ or _PASSWORD in os.environ:
        raise Unsupported(f"a superuser needs both {name} and {_PASSWORD}; give them with --env")
    elif not model._default_manager.exists():
        sys.stderr.write(f"for a login to the admin, serve it with --env {name}=NAME --env {_PASSWORD}\n")
