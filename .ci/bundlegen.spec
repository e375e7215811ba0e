# The PyInstaller specification. .ci/dist runs it and sets BUNDLEGEN_ROOT, BUNDLEGEN_NAME and BUNDLEGEN_WORK.
# ruff: noqa: F821 - PyInstaller defines Analysis, PYZ and EXE
import os
import sys
from pathlib import Path

ROOT = Path(os.environ["BUNDLEGEN_ROOT"])
sys.path.insert(0, str(ROOT / ".ci"))
import materials

sys.path.insert(0, str(ROOT))
from bundlegen.manual.pages import EXAMPLE_PATTERNS

analysis = Analysis(
    [str(ROOT / ".ci" / "onefile.py")],
    pathex=[str(ROOT)],
    datas=[
        (str(ROOT / "templates"), "bundlegen/templates"),
        (str(ROOT / "docs/*.md"), "bundlegen/docs"),
        *(
            (str(ROOT / "examples" / pattern), str(Path("bundlegen/examples", pattern).parent))
            for pattern in EXAMPLE_PATTERNS
        ),
        # makeself is shipped unmodified, with its license, and runs as a separate process.
        ("/usr/bin/makeself", "bundlegen/makeself"),
        ("/usr/share/makeself/makeself-header.sh", "bundlegen/makeself"),
    ],
    hiddenimports=[
        ".".join(path.relative_to(ROOT).with_suffix("").parts).removesuffix(".__init__")
        for path in sorted((ROOT / "bundlegen").rglob("*.py"))
    ],
    # These are optional imports for features that bundlegen does not use. Everything that is packed is unpacked at
    # each start, so it costs time as well as space.
    excludes=[
        *("asyncio", "curses", "distutils", "ftplib", "http", "pydoc", "sqlite3", "ssl"),
        *("tkinter", "unittest", "urllib.request", "xml", "xmlrpc"),
        *("attr", "hypothesis", "mypy", "pip", "pygments", "pytest", "setuptools"),
    ],
)
analysis.datas = [each for each in analysis.datas if "__pycache__" not in each[0] and ".dist-info" not in each[0]]
packed = materials.find_materials(source for _, source, _ in [*analysis.pure, *analysis.binaries])
glibc = materials.find_required_glibc(source for _, source, _ in analysis.binaries)
(Path(os.environ["BUNDLEGEN_WORK"]) / "glibc").write_text(glibc)
texts = materials.write_reports(packed, ROOT / "dist", os.environ["BUNDLEGEN_NAME"], glibc)
analysis.datas.append((f"bundlegen/{texts.name}", str(texts), "DATA"))
EXE(
    PYZ(analysis.pure),
    analysis.scripts,
    analysis.binaries,
    analysis.datas,
    name="bundlegen",
    # onefile.sh copies the small loader to an executable directory and points it at the archive in the original file.
    append_pkg=False,
    # Decompressing the libraries would take half of the start-up time.
    cdict={"DATA": True, "PYSOURCE": True, "PYMODULE": True},
    # Symbols make up a third of some libraries and slow down each start.
    strip=True,
    upx=False,
    console=True,
)
