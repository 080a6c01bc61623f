"""Replaces a file with a rename, but does not sync the new contents first."""

from pathlib import Path

Path("config.new").write_text("version 2\n")
Path("config.new").replace("config")
