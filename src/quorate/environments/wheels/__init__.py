"""Chooses the Python of a native job, and locks its packages. No code of a package runs outside a jail.

The entry point is `quorate.scripts.steps.locking`.

declared_packages  what script blocks and the project ask for on one version of Python
python_choice      which version of Python that is
imported_packages  from imports to packages; what travels as files instead
locking            from packages to wheels and conda packages
refusals           what it means when uv finds no solution
pinned_files       which files of a release a pin allows, and the nearest release that can run
source_archives    wheels for packages that have only a source archive
jailed_build       runs the setup.py of such an archive in a jail
compiled_sources   builds a source archive that needs a compiler
own_wheels         the user's own packages, as sealed files or as local wheels
namesakes          finds the source of a package, and unrelated packages of its name on other indexes
yanked_files       warns of wheels that were withdrawn
summary            the first line of the output
uv                 asks uv, and keeps its answers
catalog            lists the files that the indexes have of a package, and keeps the lists
"""
