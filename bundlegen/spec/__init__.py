"""The cluster specification (cluster.yaml): its models, validation rules and loader."""
