"""What both Python members share."""

import json
import sys
import threading

HEARTBEAT_MS = 500


def report(event, **fields):
    print(json.dumps({"event": event, **fields}), flush=True)


def read_membership():
    """Returns what the test asks for, and an event for the end of the standard input."""
    membership = json.loads(sys.stdin.readline())
    leaving = threading.Event()

    def watch():
        sys.stdin.read()
        leaving.set()

    threading.Thread(target=watch, daemon=True).start()
    return membership, leaving
