"""Runs `moto_server`, without the overhead that makes up much of its CPU time."""

import gc

# moto's models are millions of objects that live forever. By default, they are scanned repeatedly.
gc.set_threshold(100_000)

import moto.backends  # noqa: E402
import moto.server  # noqa: E402

# moto lists its own source folder twice for each request.
modules = list(moto.backends.list_of_moto_modules())
moto.backends.list_of_moto_modules = lambda: modules

moto.server.main()
