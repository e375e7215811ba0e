"""The manual: its pages, the reference pages that are generated from the code, and their display on a terminal."""
