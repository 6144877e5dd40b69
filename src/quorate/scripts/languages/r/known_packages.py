"""Lists facts about R and its well-known packages."""

from __future__ import annotations

import re

PACKAGE_NAME = re.compile(r"[A-Za-z][A-Za-z0-9.]{0,62}[A-Za-z0-9]")

_WORDS_THAT_NEED = {
    "MASS": "confint profile geom_smooth stat_smooth stat_ellipse geom_density_2d geom_density2d stat_density_2d "
    "stat_density2d geom_density_2d_filled",
    "mgcv": "geom_smooth stat_smooth",
    "Matrix": "contr.sparse",
    "KernSmooth": "smoothScatter densCols",
    "codetools": "foreach checkUsage cache",
    "hexbin": "geom_hex stat_binhex stat_bin_hex stat_summary_hex",
    "Hmisc": "mean_cl_boot mean_cl_normal mean_sdl median_hilow",
    "quantreg": "geom_quantile stat_quantile",
    "maps": "map_data borders",
    "mapproj": "coord_map",
    "sf": "geom_sf coord_sf",
    "svglite": ".svg",
    "R.utils": ".gz .bz2",
    "pbkrtest": "Kenward-Roger kenward-roger KRmodcomp",
    "lmerTest": "emmeans lsmeans",
    "multcompView": "cld",
    "GPArotation": "oblimin fa omega",
    "randomForest": "rf",
    "e1071": "confusionMatrix",
    "rpart": "mice",
    "rnaturalearthdata": "ne_countries ne_coastline",
    "gifski": "anim_save",
    "BH": "stan stan_model brm brm_multiple",
    "RcppEigen": "stan stan_model brm brm_multiple",
    "cmdstanr": "cmdstanr ulam",
    "pkgbuild": "load_all",
}
_ONLY_WITH = {"svglite": "ggsave", "R.utils": "fread", "randomForest": "train", "lmerTest": "lmer"}

_NEEDS_COMPILER = """
    sourceCpp cppFunction evalCpp cxxfunction cfunction cpp_source cpp_function stan stan_model cmdstan_model brm
    brm_multiple ulam map2stan compileNimble nimbleMCMC
"""
COMPILING_FUNCTIONS = frozenset(_NEEDS_COMPILER.split())
COMPILED_ENGINES = {
    "rcpp": "Rcpp",
    "stan": "rstan",
    "cpp11": "cpp11 decor",
    **dict.fromkeys(("c", "cc", "fortran"), ""),
}
"""The packages that knitr needs for a chunk in each compiled language."""


def packages_on_demand(words: set[str]) -> list[str]:
    """Return the packages that R or another package loads lazily for features that the code seems to use.

    `words` holds the names, strings and file suffixes that occur in the code.
    """
    found = (package for package, triggers in _WORDS_THAT_NEED.items() if not words.isdisjoint(triggers.split()))
    return [package for package in found if package not in _ONLY_WITH or _ONLY_WITH[package] in words]


CONDA_PACKAGES = "r|r-.*"
"""A pattern for the names under which an environment file lists R and its packages."""
