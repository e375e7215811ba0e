"""The QEMU virtual machine of the tests in tests/vm, and its disks."""
