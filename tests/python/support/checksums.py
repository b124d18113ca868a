"""The checksum algorithms of S3. All but `crc32` and the hashes are too slow for large data."""

import base64
import hashlib
import zlib


def crc(polynomial: int, width: int):
    def compute(data: bytes) -> bytes:
        mask = value = (1 << width) - 1
        for byte in data:
            value ^= byte
            for _ in range(8):
                value = value >> 1 ^ polynomial * (value & 1)
        return (value ^ mask).to_bytes(width // 8)

    return compute


ALGORITHMS = {
    "crc32": lambda data: zlib.crc32(data).to_bytes(4),
    "crc32c": crc(0x82F63B78, 32),
    "crc64nvme": crc(0x9A6C9329AC4BC9B5, 64),
    "sha1": lambda data: hashlib.sha1(data).digest(),
    "sha256": lambda data: hashlib.sha256(data).digest(),
}


def checksum(algorithm: str, data: bytes) -> str:
    return base64.b64encode(ALGORITHMS[algorithm](data)).decode()
