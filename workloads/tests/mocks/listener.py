"""Runs a command below a seccomp listener that allows every call, as WSL does with mirrored networking."""

import ctypes
import platform
import struct
import subprocess
import sys

SECCOMP = {"x86_64": 317, "aarch64": 277}[platform.machine()]
NO_NEW_PRIVS, SET_MODE_FILTER, NEW_LISTENER, RETURN, ALLOW = 38, 1, 8, 6, 0x7FFF0000

libc = ctypes.CDLL(None)
step = ctypes.create_string_buffer(struct.pack("HBBI", RETURN, 0, 0, ALLOW))
libc.prctl(NO_NEW_PRIVS, 1, 0, 0, 0)
assert libc.syscall(SECCOMP, SET_MODE_FILTER, NEW_LISTENER, struct.pack("HP", 1, ctypes.addressof(step))) >= 0
sys.exit(subprocess.call(sys.argv[1:]))
