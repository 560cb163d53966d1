"""Shortens the start of Ansible's hundreds of processes.

Each task gets its module as sources in a ZIP file, for which Python keeps no bytecode. With
this file it compiles each source only once.
"""
import gc
import hashlib
import marshal
import os
import zipimport

compile_source = zipimport._compile_source


def compile_once(path, source, module):
    cached = os.path.join(os.environ["COMPILED_MODULES"], hashlib.sha1(source).hexdigest())
    if not os.path.exists(cached):
        part = f"{cached}.{os.getpid()}"  # the tasks of several hosts run at once
        with open(part, "wb") as file:
            marshal.dump(compile_source(path, source, module), file)
        os.replace(part, cached)
    with open(cached, "rb") as file:
        return marshal.loads(file.read())


zipimport._compile_source = compile_once
gc.disable()  # no process lives long enough to need it
