# shellcheck shell=bash
# Regular expressions for the etcd URLs and versions that appear in responses and in journals.

readonly URL_PATTERN='https://[][0-9A-Za-z.:-]{1,260}'

readonly ETCD_VERSION_PATTERN='3\.(0|[1-9][0-9]{0,2})\.(0|[1-9][0-9]{0,3})'
