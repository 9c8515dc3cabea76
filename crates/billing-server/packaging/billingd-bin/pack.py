"""Packs compiled programs as billingd-bin's wheel and npm file, and prints the two paths.

The same input gives the same bytes. It needs only Python 3.9, which macOS has.
"""

import argparse
import base64
import gzip
import hashlib
import io
import json
import re
import stat
import sys
import tarfile
import zipfile
from pathlib import Path

from program_headers import NotPortable, Platform, host_platform_of, platform_of

REPOSITORY = Path(__file__).resolve().parents[4]
PROGRAMS = ("billingd", "billingctl")
SUMMARY = "The programs billingd and billingctl, for development and tests."
LICENCE = "MIT OR Apache-2.0"
# pip and npm both accept such a version as it is.
VERSION = re.compile(r"[0-9]+\.[0-9]+\.[0-9]+(\+[a-z0-9]+)?")
# The start of 1980, which is the oldest date of a zip file. Some tools refuse an older file.
FILE_TIME_S = 315_532_800
COMPRESSION_LEVEL = 6

# The content of each file, by its name.
Files = dict[str, bytes]


def under(folder: str, files: Files) -> Files:
    return {f"{folder}/{name}": content for name, content in files.items()}


def mode_of(path: str) -> int:
    return 0o755 if Path(path).name in PROGRAMS else 0o644


def record_line(path: str, content: bytes) -> str:
    digest = base64.urlsafe_b64encode(hashlib.sha256(content).digest()).rstrip(b"=").decode()
    return f"{path},sha256={digest},{len(content)}"


def text(*lines: str) -> bytes:
    return "".join(f"{line}\n" for line in lines).encode()


def wheel(programs: Files, licences: Files, version: str, platform: Platform) -> bytes:
    """pip puts the programs beside the environment's `python`."""
    info = f"billingd_bin-{version}.dist-info"
    files = under(f"billingd_bin-{version}.data/scripts", programs)
    files.update(under(f"{info}/licenses", licences))
    files[f"{info}/METADATA"] = text(
        "Metadata-Version: 2.4",
        "Name: billingd-bin",
        f"Version: {version}",
        f"Summary: {SUMMARY}",
        f"License-Expression: {LICENCE}",
        *(f"License-File: {name}" for name in licences),
    )
    files[f"{info}/WHEEL"] = text(
        "Wheel-Version: 1.0",
        "Generator: billingd",
        "Root-Is-Purelib: false",
        *(f"Tag: py3-none-{tag}" for tag in platform.wheel_tags),
    )
    record = [record_line(path, content) for path, content in files.items()]
    files[f"{info}/RECORD"] = text(*record, f"{info}/RECORD,,")

    packed = io.BytesIO()
    with zipfile.ZipFile(packed, "w") as archive:
        for path, content in files.items():
            entry = zipfile.ZipInfo(path)
            entry.external_attr = (stat.S_IFREG | mode_of(path)) << 16
            archive.writestr(entry, content, zipfile.ZIP_DEFLATED, COMPRESSION_LEVEL)
    return packed.getvalue()


def npm_file(programs: Files, licences: Files, version: str, platform: Platform) -> bytes:
    """npm links the programs into `node_modules/.bin`, and runs no script."""
    manifest = {
        "name": "billingd-bin",
        "version": version,
        "description": SUMMARY,
        "license": LICENCE,
        "os": [platform.os],
        "cpu": [platform.cpu],
        "bin": {name: f"bin/{name}" for name in programs},
        # Yarn would otherwise keep the programs in a zip file, where they cannot run.
        "preferUnplugged": True,
    }
    files = {"package.json": text(json.dumps(manifest, indent=2))}
    files.update(under("bin", programs))
    files.update(licences)

    packed = io.BytesIO()
    with tarfile.open(fileobj=packed, mode="w", format=tarfile.USTAR_FORMAT) as archive:
        for path, content in under("package", files).items():
            entry = tarfile.TarInfo(path)
            entry.size = len(content)
            entry.mode = mode_of(path)
            entry.mtime = FILE_TIME_S
            archive.addfile(entry, io.BytesIO(content))
    return gzip.compress(packed.getvalue(), COMPRESSION_LEVEL, mtime=0)


def common_platform(programs: Files, for_host: bool) -> Platform:
    platforms = set()
    for name, content in programs.items():
        try:
            platforms.add(host_platform_of(content) if for_host else platform_of(content))
        except NotPortable as error:
            sys.exit(f"cannot pack {name}: {error}")
    if len(platforms) != 1:
        sys.exit("cannot pack programs for different platforms together")
    return platforms.pop()


def pack(folder: Path, version: str, output: Path, for_host: bool) -> None:
    programs = {name: (folder / name).read_bytes() for name in PROGRAMS}
    platform = common_platform(programs, for_host)
    notices = (
        REPOSITORY / "LICENSE-APACHE",
        REPOSITORY / "LICENSE-MIT",
        folder / "THIRD-PARTY-LICENSES",
    )
    licences = {path.name: path.read_bytes() for path in notices}
    packers = {
        f"billingd_bin-{version}-py3-none-{'.'.join(platform.wheel_tags)}.whl": wheel,
        f"billingd-bin-{version}-{platform.name}.tgz": npm_file,
    }
    output.mkdir(parents=True, exist_ok=True)
    for name, packer in packers.items():
        partial = output / f".{name}.partial"
        partial.write_bytes(packer(programs, licences, version, platform))
        print(partial.replace(output / name))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("folder", type=Path, help="has the programs and THIRD-PARTY-LICENSES")
    parser.add_argument("version")
    parser.add_argument("output", type=Path, help="the folder for the two files")
    parser.add_argument("--host", action="store_true", help="the files are for this machine only")
    arguments = parser.parse_args()
    if not VERSION.fullmatch(arguments.version):
        parser.error("the version must look like 1.2.3 or 1.2.3+local1")
    try:
        pack(arguments.folder, arguments.version, arguments.output, arguments.host)
    except OSError as error:
        sys.exit(f"cannot pack: {error}")


if __name__ == "__main__":
    main()
