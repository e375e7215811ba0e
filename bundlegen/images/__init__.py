"""Reading, selection and packing of container image archives."""
