"""The binaries and images on the workstation, and their way into bundles and the payload file."""
