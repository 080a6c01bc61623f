"""Tells server.py that the worker has started, and then idles: worker.py HOST."""

import sys
import time
from urllib.request import urlopen

while True:
    try:
        urlopen(f"http://{sys.argv[1]}:8000/worker_started", b"null").close()
        print("started", flush=True)
        time.sleep(600)
    except OSError:
        time.sleep(0.05)
