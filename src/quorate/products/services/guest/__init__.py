"""The harness of Python apps. It travels in each release as the package `_quorate_app`, and runs inside the runtime.

Members call the three functions of `harness`, and know nothing else of this folder (docs/adr/services.md). Its modules
import one another by relative names. `adapters` lists what is changed in libraries.
"""
