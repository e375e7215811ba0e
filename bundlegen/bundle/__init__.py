"""Bundle generation: the plan of a bundle, its files, and the self-extracting archive."""
