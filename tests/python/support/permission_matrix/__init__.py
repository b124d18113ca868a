"""Discovers the permissions that each operation requires, and valid parameters for it."""
