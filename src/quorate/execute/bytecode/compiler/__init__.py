"""The import path of release 0.1.0 for `quorate.language.compiler`."""
