"""The files that hosts write for the workstation, and the scripts that write them."""
