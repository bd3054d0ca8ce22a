import { SETTINGS_VARIABLE } from "./settings.ts";

/** The text of `sitecustomize.py`, which each Python process of the tests loads first from PYTHONPATH. */
export const PYTHON_PRELOAD_SOURCE = `"""Leads the test clients of Starlette, HTTPX and Flask to the service that Holdfast has started."""
import importlib.machinery
import importlib.util
import json
import os
import sys

SETTINGS = json.loads(os.environ.get("${SETTINGS_VARIABLE}", "null"))
OF_THE_CONNECTION = {"connection", "keep-alive", "transfer-encoding"}
noted = set()


def send(client, method, target, headers, body):
    import http.client

    if client not in noted:
        noted.add(client)
        with open(SETTINGS["notesFile"], "a") as notes:
            notes.write(json.dumps({"kind": "forwarded", "subject": client}) + "\\n")
    dropped = OF_THE_CONNECTION | {"content-length"}
    connection = http.client.HTTPConnection(SETTINGS["baseUrl"].split("//")[1])
    try:
        connection.request(method, target, body or None, {name: value for name, value in headers if name.lower() not in dropped})
        answer = connection.getresponse()
        return answer, [pair for pair in answer.getheaders() if pair[0].lower() not in OF_THE_CONNECTION], answer.read()
    finally:
        connection.close()


def send_for_httpx(client, request, body, module_name=None):
    httpx = sys.modules[(module_name or type(request).__module__).split(".")[0]]
    answer, headers, content = send(client, request.method, request.url.raw_path.decode(), request.headers.items(), body)
    return httpx.Response(answer.status, headers=headers, stream=httpx.ByteStream(content), request=request)


def patch_starlette(module):
    if hasattr(module, "_TestClientTransport"):
        handle_locally = module._TestClientTransport.handle_request

        def handle(transport, request):
            # websocket_connect needs the session that only the original transport creates.
            if request.url.scheme in ("ws", "wss"):
                return handle_locally(transport, request)
            return send_for_httpx("Starlette's TestClient", request, request.read())

        module._TestClientTransport.handle_request = handle


def patch_httpx(module):
    async def handle(_, request):
        return send_for_httpx("ASGITransport of HTTPX", request, await request.aread(), module.__name__)

    module.ASGITransport.handle_async_request = handle


def patch_werkzeug(module):
    def service(environ, start_response):
        from urllib.parse import quote

        from werkzeug.wrappers import Request

        request = Request(environ)
        query = environ.get("QUERY_STRING")
        target = quote(request.script_root + request.path, safe="/:@!$&'()*+,;=") + ("?" + query if query else "")
        answer, headers, content = send("Flask's test client", request.method, target, request.headers, request.get_data())
        start_response(f"{answer.status} {answer.reason}", headers)
        return [content]

    run = module.run_wsgi_app
    module.run_wsgi_app = lambda _, *args, **options: run(service, *args, **options)


class Patcher:
    """Patches each of these modules just after it is loaded. The other finders, such as pytest's, still find it."""

    patches = {
        "starlette.testclient": patch_starlette,
        "httpx._transports.asgi": patch_httpx,
        "httpx2._transports.asgi": patch_httpx,
        "werkzeug.test": patch_werkzeug,
    }

    def find_spec(self, name, path=None, target=None):
        patch = self.patches.get(name)
        spec = patch and importlib.machinery.PathFinder.find_spec(name, path)
        if spec:
            execute = spec.loader.exec_module
            spec.loader.exec_module = lambda module: (execute(module), patch(module))
        return spec


def load_hidden_file():
    """Python loads only the first file of this name, so this one hides that of the system or the project."""
    here = os.path.dirname(__file__)
    spec = importlib.machinery.PathFinder.find_spec("sitecustomize", [path for path in sys.path if path != here])
    if spec:
        spec.loader.exec_module(importlib.util.module_from_spec(spec))


if SETTINGS:
    sys.meta_path.insert(0, Patcher())
load_hidden_file()
`;
