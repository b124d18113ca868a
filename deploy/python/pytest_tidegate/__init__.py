"""Development clusters of Tidegate for tests. The fixtures are in `pytest_plugin`."""

from pytest_tidegate.cluster import Clock, Cluster, Network, Propagation, TidegateError, find_binary

__all__ = ["Clock", "Cluster", "Network", "Propagation", "TidegateError", "find_binary"]
