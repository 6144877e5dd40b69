"""Lists well-known packages by the modules that they provide.

Only these are installed just because a script imports them: any other name on an index may be a stranger's package.
"""

from __future__ import annotations

import re
from collections.abc import Collection

from quorate.environments.projects.project import normalised

_ALIKE = """
    altair anyio arrow astropy attrs awkward babel bitarray blake3 bokeh bottleneck brotli cachetools catboost cbor2
    cffi cftime chardet charset_normalizer click cloudpickle colorama contourpy cryptography cvxpy cycler dask deap
    defusedxml dill duckdb einops emoji et_xmlfile faker fastavro fastexcel fastparquet folium formulaic fsspec gensim
    geopandas gmpy2 gymnasium h3 h5netcdf h5py html5lib humanize hypothesis igraph imageio interface_meta IPython jax
    jinja2 joblib jsonschema kiwisolver librosa lightgbm llvmlite lmfit loguru lxml lz4 markdown markupsafe matplotlib
    more_itertools mpmath msgpack msgspec narwhals netCDF4 networkx nltk numba numexpr numpy onnx onnxruntime openpyxl
    optuna orjson ortools packaging pandas patsy pdfplumber pendulum pint plotly plotnine polars prettytable psutil
    pulp pyarrow pydantic pydantic_core pydantic_settings pygments pymupdf pyparsing pypdf pyproj pytest pytz qrcode
    rapidfuzz rasterio regex reportlab requests rich safetensors scipy seaborn shap shapely simpy six sortedcontainers
    soundfile soupsieve sqlalchemy statsmodels sympy tables tabulate termcolor threadpoolctl tifffile tokenizers toml
    tomli tomli_w toolz torch torchvision tqdm typer typing_extensions tzdata ujson unidecode webencodings wordcloud
    wrapt xarray xgboost xlrd xlsxwriter xmltodict xxhash zarr zstandard annotated_types email_validator fontTools
"""
_OTHERS = {
    "Bio": "biopython",
    "Crypto": "pycryptodome",
    "PIL": "pillow",
    "attr": "attrs",
    "bs4": "beautifulsoup4",
    "cv2": "opencv-python-headless",
    "dateutil": "python-dateutil",
    "docx": "python-docx",
    "dotenv": "python-dotenv",
    "faiss": "faiss-cpu",
    "fitz": "pymupdf",
    "imblearn": "imbalanced-learn",
    "mpl_toolkits": "matplotlib",
    "pptx": "python-pptx",
    "pylab": "matplotlib",
    "python_calamine": "python-calamine",
    "pywt": "pywavelets",
    "skimage": "scikit-image",
    "sklearn": "scikit-learn",
    "tlz": "toolz",
    "umap": "umap-learn",
    "yaml": "pyyaml",
    "z3": "z3-solver",
}
PACKAGE_OF = {module: normalised(module) for module in _ALIKE.split()} | _OTHERS
"""The package that provides each top-level module."""
_FOR_RESEARCH = """
    adjustText agate anndata arviz autograd bambi brian2 cartopy celluloid cmocean colorcet contextily corner cssselect
    cytoolz dabest datashader descartes emcee fiona fuzzywuzzy geojson geopy geoplot gseapy hdbscan holoviews
    hvplot inflect ipykernel ipywidgets jellyfish jenkspy libpysal lifelines linearmodels mapclassify matplotlib_venn
    missingno mlxtend mne natsort nbconvert nbformat nibabel nilearn numpyro osmnx palettable pandas_datareader pingouin
    probablepeople pycountry pydot pyfixest pymannkendall pymc pyreadr pyreadstat pysam rasterstats researchpy rioxarray
    rtree SALib scanpy scikit_posthocs setuptools simplejson squarify statannotations tableone textblob textdistance
    thefuzz uncertainties unicodecsv upsetplot usaddress vega_datasets vincent xlwt yellowbrick
    ipyparallel pyabf
"""
LESS_USED = {module: normalised(module) for module in _FOR_RESEARCH.split()} | {
    "Cython": "cython",
    "Levenshtein": "python-levenshtein",
    "feather": "feather-format",
    "osgeo": "gdal",
    "pip": "pip",
    "pkg_resources": "setuptools",
    "shapefile": "pyshp",
    "skbio": "scikit-bio",
    "skopt": "scikit-optimize",
    "slugify": "python-slugify",
}
"""Less common packages, by module. One is chosen only if neither the project nor the user's Pythons have the module."""
EDITIONS = {
    "cv2": ("opencv-contrib-python-headless",),
    "onnxruntime": ("onnxruntime-gpu",),
    "polars": ("polars-lts-cpu", "polars-u64-idx"),
    "xgboost": ("xgboost-cpu",),
}
"""Alternative packages that provide the same module."""
HEADLESS = {name: f"{name}-headless" for name in ("opencv-python", "opencv-contrib-python")}
"""The replacements for packages that need a desktop's libGL, which jobs do not have."""
OF_OTHER_SYSTEMS = re.compile(
    r"pywin32|pypiwin32|pywinpty|wincertstore|windows-curses|pyobjc.*|appscript|pkg-resources"
    r"|twisted-iocpsupport|python-magic-bin|winloop"
)
"""Packages that `pip freeze` lists only on Windows or macOS, or because of a bug in Ubuntu (pkg-resources)."""
_WITH_OPTIONAL_EXTENSIONS = """
    coverage dulwich fastavro frozenlist ijson immutables lazy-object-proxy markupsafe msgpack multidict peewee pendulum
    propcache protobuf pymongo pyrsistent pyyaml rapidfuzz scandir simplejson sqlalchemy tornado wrapt yarl
    zope-interface
"""
ONLY_FASTER = frozenset(_WITH_OPTIONAL_EXTENSIONS.split())
"""Packages that work without their compiled extension, although their import statements do not show that."""
WELL_KNOWN = frozenset(PACKAGE_OF.values()).union(*EDITIONS.values())

WITH_PANDAS = "pandas geopandas seaborn statsmodels xarray dask"  # pandas, and libraries that use it
_ON_DEMAND = (
    ("joblib", r"joblib\.load|import .*\bload\b", "sklearn pandas"),
    ("xgboost lightgbm", r"XGB|LGBM|\.cv\(", "sklearn"),
    ("xgboost lightgbm", r"\.cv\(|_dataframe", "pandas"),
    ("xgboost lightgbm shap statsmodels sklearn scipy sympy", r"plot|Display|dendrogram|graphics", "matplotlib"),
    ("sklearn", r"as_frame|pandas", "pandas"),
    ("sklearn", r"polars", "polars"),
    ("sklearn", r"sample_image", "PIL"),
    ("scipy", r"(misc|ndimage)(\.| import .*)(imread|imsave|imresize|toimage)", "PIL"),
    ("duckdb", r"(\.|_|fetch)df(_chunk)?\(", "pandas"),
    ("duckdb", r"\.pl\(", "polars pyarrow"),
    ("duckdb", r"arrow|record_batch|polars", "pyarrow"),
    ("duckdb", r"(?i)timestamptz|time ?zone|now\(|current_time|to_timestamp", "pytz"),
    ("duckdb polars pyarrow", r"numpy|create_function|\.corr\(", "numpy"),
    ("polars pyarrow", r"_pandas", "pandas pyarrow"),
    ("polars", r"arrow|pandas", "pyarrow"),
    ("polars", r"read_(excel|ods)", "fastexcel pyarrow"),
    ("polars", r"write_excel", "xlsxwriter"),
    ("polars", r"\.plot\.", "altair"),
    ("plotly", r"express|figure_factory", "pandas"),
    ("plotly seaborn", r"trendline|lowess|logistic|robust", "statsmodels"),
    ("networkx", r"", "numpy scipy"),
    ("networkx", r"draw|display", "matplotlib"),
    ("networkx", r"pandas", "pandas"),
    ("seaborn", r"", "scipy"),
    ("sympy", r"lambdify|numpy", "numpy scipy"),
    ("numba", r"linalg|dot\(| @ |\.cov\(|corr|convolve", "scipy"),
    ("xarray", r"netcdf|(open|load|save)_(mf)?data", "netCDF4 scipy"),
    ("xarray", r"chunk|mfdataset", "dask"),
    ("xarray", r"zarr", "zarr"),
    ("xarray", r"cftime|calendar", "cftime"),
    ("xarray", r"[fb]fill|\.rank\(|interpolate_na", "bottleneck"),
    ("dask", r"array|dataframe", "pandas pyarrow"),
    ("pydantic", r"EmailStr|NameEmail", "email_validator"),
    ("qrcode openpyxl pypdf", r"(?i)image|\.make\(", "PIL"),
    ("bs4", r"", "lxml charset_normalizer"),
    (WITH_PANDAS, r"parquet|feather|_orc\(|[aA]rrow", "pyarrow"),
    (WITH_PANDAS, r"_excel|Excel", "openpyxl xlsxwriter xlrd"),
    (WITH_PANDAS, r"plot|\.hist\(|_gradient\(", "matplotlib"),
    (WITH_PANDAS, r"to_markdown", "tabulate"),
    (WITH_PANDAS, r"(?<!plt)\.style\b|to_latex", "jinja2"),
    (WITH_PANDAS, r"spearman|kendall|interp|win_type|kde|density|sparse|curvefit", "scipy"),
    (WITH_PANDAS, r"read_html|_xml\(", "lxml bs4 html5lib"),
    (WITH_PANDAS, r"_hdf\(|HDFStore", "tables"),
    (WITH_PANDAS, r"to_xarray", "xarray"),
    (WITH_PANDAS, r"sqlite://", "sqlalchemy"),
    (WITH_PANDAS, r"\.zst\b", "zstandard"),
    (WITH_PANDAS, r"calamine", "python_calamine"),
)
"""Rows of (libraries, pattern, modules): a library probably loads the modules if the code matches the pattern."""
_ENGINE = re.compile(r"""(?:(?:engine|backend|flavor) ?= ?["']|["'](?=html5lib))(\w+)["']""")


def imported_on_demand(modules: Collection[str], code: str) -> list[str]:
    """Return the further modules that the imported libraries are likely to load when they run `code`."""
    found = set(modules).union(PACKAGE_OF.keys() & _ENGINE.findall(code))
    for users, words, needed in _ON_DEMAND:
        if found.intersection(users.split()) and re.search(words, code):
            found.update(needed.split())
    return sorted(found.difference(modules))
