"""The settings with which librdkafka logs in, if the environment names a user."""

from os import environ

LOGIN = {}
if "CLIENT_USER" in environ:
    LOGIN = {
        "security.protocol": "SASL_SSL",
        "ssl.ca.location": environ["CLIENT_CA"],
        "sasl.mechanism": "SCRAM-SHA-512",
        "sasl.username": environ["CLIENT_USER"],
        "sasl.password": environ["CLIENT_PASSWORD"],
    }
