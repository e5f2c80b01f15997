"""What both Python clients share."""

import base64
import json
import sys

PATIENCE_S = 60


def from_base64(text):
    return None if text is None else base64.b64decode(text)


def to_base64(value):
    return None if value is None else base64.b64encode(value).decode()


def answer_all(handlers):
    """Answers each line of the standard input with one line."""
    for line in sys.stdin:
        request = json.loads(line)
        try:
            answer = handlers[request["do"]](request)
        except Exception as error:
            answer = {"error": f"{type(error).__name__}: {error}"}
        print(json.dumps(answer), flush=True)
