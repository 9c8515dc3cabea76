"""billingd-bin's packer names its files after the programs' headers, or refuses them."""

import struct
import subprocess
import sys
import tempfile
import unittest
from pathlib import Path

PACK = Path(__file__).parents[2] / "crates/billing-server/packaging/billingd-bin/pack.py"
X86_64, ARM64, RISC_V = 62, 183, 243
PT_LOAD, PT_INTERP = 1, 3


def elf(machine: int, *segments: int) -> bytes:
    header = struct.pack("<18sH12xQ14xHH6x", b"\x7fELF\x02\x01", machine, 64, 56, len(segments))
    return header + b"".join(struct.pack("<I52x", kind) for kind in segments)


def mach_o(major: int, minor: int, library: bytes = b"/usr/lib/libSystem.B.dylib") -> bytes:
    header = struct.pack("<II8xI12x", 0xFEEDFACF, 0x0100000C, 2)
    build_version = struct.pack("<IIII8x", 0x32, 24, 1, major << 16 | minor << 8)
    return header + build_version + struct.pack("<III12x64s", 0xC, 88, 24, library)


def pack(billingd: bytes, billingctl: bytes, *flags: str) -> tuple[list[str], str]:
    """Returns the names of the written files, and the error."""
    with tempfile.TemporaryDirectory() as folder:
        Path(folder, "billingd").write_bytes(billingd)
        Path(folder, "billingctl").write_bytes(billingctl)
        Path(folder, "THIRD-PARTY-LICENSES").write_text("notices")
        command = [sys.executable, "-B", str(PACK), folder, "1.2.3", f"{folder}/out", *flags]
        ended = subprocess.run(command, capture_output=True, text=True, check=False)
        written = sorted(path.name for path in Path(folder).glob("out/*"))
    assert (ended.returncode == 0) == bool(written), ended
    return written, ended.stderr


class Tags(unittest.TestCase):
    def test_the_names_say_where_the_programs_run(self) -> None:
        for program, name, tag in (
            (elf(X86_64, PT_LOAD), "linux-x64", "manylinux_2_17_x86_64.musllinux_1_1_x86_64"),
            (elf(ARM64, PT_LOAD), "linux-arm64", "manylinux_2_17_aarch64.musllinux_1_1_aarch64"),
            (mach_o(11, 0), "darwin-arm64", "macosx_11_0_arm64"),
            (mach_o(12, 3), "darwin-arm64", "macosx_13_0_arm64"),
        ):
            files = [f"billingd-bin-1.2.3-{name}.tgz", f"billingd_bin-1.2.3-py3-none-{tag}.whl"]
            self.assertEqual(pack(program, program), (files, ""))

    def test_files_for_the_host_have_no_name_of_a_release(self) -> None:
        program = elf(X86_64, PT_LOAD, PT_INTERP)
        files = ["billingd-bin-1.2.3-host.tgz", "billingd_bin-1.2.3-py3-none-linux_x86_64.whl"]
        self.assertEqual(pack(program, program, "--host"), (files, ""))

    def test_a_program_that_would_make_the_tag_false_is_refused(self) -> None:
        for billingctl, why in (
            (elf(X86_64, PT_LOAD, PT_INTERP), "linked dynamically"),
            (elf(ARM64, PT_LOAD), "different platforms"),
            (elf(RISC_V, PT_LOAD), "neither for x86-64 nor for arm64"),
            (elf(X86_64, PT_LOAD)[:64], "cut off"),
            (mach_o(11, 0, b"/opt/homebrew/lib/libz.dylib"), "not part of macOS"),
            (b"#!/bin/sh\n", "no program for"),
        ):
            written, error = pack(elf(X86_64, PT_LOAD), billingctl)
            self.assertEqual(written, [])
            self.assertIn(why, error)


unittest.main()
