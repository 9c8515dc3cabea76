"""Reads from a program's headers where it runs, so that no package claims a wrong platform."""

import struct
from dataclasses import dataclass

ELF_64_LITTLE_ENDIAN = b"\x7fELF\x02\x01"
# The values of e_machine, each with its name in npm and in a wheel's tag.
ELF_MACHINES = {62: ("x64", "x86_64"), 183: ("arm64", "aarch64")}
PT_INTERP = 3

MACH_O_64_ARM = struct.pack("<II", 0xFEEDFACF, 0x0100000C)
MACH_O_HEADER_BYTES = 32
LC_BUILD_VERSION = 0x32
LC_LOAD_DYLIB = 0xC
PLATFORM_MACOS = 1
MACOS_LIBRARY_FOLDERS = ("/usr/lib/", "/System/Library/")


class NotPortable(Exception):
    """No tag would be true for the program."""


@dataclass(frozen=True)
class Platform:
    """The machines on which a program runs, in the words of npm and of pip."""

    os: str
    cpu: str
    wheel_tags: tuple[str, ...]
    # The end of the npm file's name.
    name: str


def host_platform_of(program: bytes) -> Platform:
    """For a Linux program that may need its builder's libraries. The tag promises only the CPU."""
    if not program.startswith(ELF_64_LITTLE_ENDIAN):
        raise NotPortable("it is no program for 64-bit Linux")
    cpu, name = _elf_machine(program)
    return Platform("linux", cpu, (f"linux_{name}",), "host")


def platform_of(program: bytes) -> Platform:
    """Raises `NotPortable` if the program needs a library that a user's machine may lack."""
    try:
        if program.startswith(ELF_64_LITTLE_ENDIAN):
            return _linux_platform(program)
        if program.startswith(MACH_O_64_ARM):
            return _macos_platform(program)
    except struct.error as error:
        raise NotPortable("its headers are cut off") from error
    raise NotPortable("it is no program for 64-bit Linux or arm64 macOS")


def _elf_machine(program: bytes) -> tuple[str, str]:
    machine = int.from_bytes(program[18:20], "little")
    if machine not in ELF_MACHINES:
        raise NotPortable("it is neither for x86-64 nor for arm64")
    return ELF_MACHINES[machine]


def _linux_platform(program: bytes) -> Platform:
    cpu, name = _elf_machine(program)
    (table,) = struct.unpack_from("<Q", program, 32)
    entry_bytes, entries = struct.unpack_from("<HH", program, 54)
    for index in range(entries):
        (kind,) = struct.unpack_from("<I", program, table + index * entry_bytes)
        if kind == PT_INTERP:
            raise NotPortable("it is linked dynamically, so it needs one particular C library")
    # A static program runs beside any C library. These are the oldest tags that both CPUs have.
    tags = (f"manylinux_2_17_{name}", f"musllinux_1_1_{name}")
    return Platform("linux", cpu, tags, f"linux-{cpu}")


def _macos_platform(program: bytes) -> Platform:
    (commands,) = struct.unpack_from("<I", program, 16)
    start = MACH_O_HEADER_BYTES
    oldest_macos = None
    for _ in range(commands):
        kind, size = struct.unpack_from("<II", program, start)
        if size == 0:
            raise NotPortable("it has an empty load command")
        if kind == LC_LOAD_DYLIB:
            (offset,) = struct.unpack_from("<I", program, start + 8)
            library = program[start + offset : start + size].rstrip(b"\0").decode(errors="replace")
            if not library.startswith(MACOS_LIBRARY_FOLDERS):
                raise NotPortable(f"it needs {library}, which is not part of macOS")
        elif kind == LC_BUILD_VERSION:
            system, minor, major = struct.unpack_from("<IHH", program, start + 8)
            if system == PLATFORM_MACOS:
                # pip knows only whole versions of macOS, so a program for 12.3 gets the tag of 13.
                oldest_macos = major + 1 if minor else major
        start += size
    if oldest_macos is None:
        raise NotPortable("it names no version of macOS")
    return Platform("darwin", "arm64", (f"macosx_{oldest_macos}_0_arm64",), "darwin-arm64")
