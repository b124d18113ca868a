"""This file makes the folder a package, which is the scope of its shared servers."""
