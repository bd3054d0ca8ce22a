import json
import sys

DECLARATION = {
    "name": "python-counter",
    "fields": [{"name": "stock", "type": "counter"}],
    "encodings": [{"name": "state", "kind": "full"}],
    "can": ["state"],
}
MERGE = (lambda ours, theirs: ours + theirs) if "--mistake" in sys.argv else max

replicas = {}


class Replica:
    def __init__(self, context, saved=None):
        self.id = context["id"]
        self.p, self.n = (dict(saved["p"]), dict(saved["n"])) if saved else ({}, {})

    def apply(self, operation, wall_ms):
        slots = self.p if operation["amount"] > 0 else self.n
        slots[self.id] = slots.get(self.id, 0) + abs(operation["amount"])

    def receive(self, message, wall_ms):
        for mine, theirs in ((self.p, message["p"]), (self.n, message["n"])):
            for node, count in theirs.items():
                mine[node] = MERGE(mine[node], count) if node in mine else count

    def export(self, encoding, request):
        return self.state()

    def state(self):
        return {"p": self.p, "n": self.n}

    save = state

    def value(self):
        return {"stock": sum(self.p.values()) - sum(self.n.values())}


def run(name, *arguments):
    if name == "hello":
        return DECLARATION
    if name == "reset":
        return replicas.clear()
    number, *rest = arguments
    if name == "create":
        replicas[number] = Replica(rest[0])
    elif name == "load":
        replicas[number] = Replica(rest[1], rest[0])
    else:
        return getattr(replicas[number], name)(*rest)


def answer(step):
    try:
        return run(*step)
    except Exception as error:
        return {"error": f"{type(error).__name__}: {error}"}


for line in sys.stdin:
    print(json.dumps([answer(step) for step in json.loads(line)]), flush=True)
