# Copyright The Weft Authors.
# SPDX-License-Identifier: Apache-2.0

"""Adapts Markdown that is written for GitHub to MkDocs."""

import logging
import os
import re

log = logging.getLogger("mkdocs.hooks")


def on_config(config):
    """Makes a link to a missing heading an error. Debian 12's MkDocs 1.4 lacks this check."""
    if "validation" in config:
        config["validation"]["links"]["anchors"] = logging.WARNING


def on_page_markdown(markdown, page, config, **_):
    """Points links that leave docs/ to the repository, and unescapes pipes in inline code."""
    docs = config["docs_dir"]

    def relink(match):
        path, fragment = match.groups("")
        target = os.path.normpath(os.path.join(os.path.dirname(page.file.abs_src_path), path))
        if target.startswith(docs + os.sep):
            return match[0]
        if not os.path.exists(target):
            log.warning("%s links to %s, which does not exist", page.file.src_path, path)
        name = os.path.relpath(target, os.path.dirname(docs))
        return f"]({config['repo_url'].rstrip('/')}/blob/main/{name}{fragment})"

    markdown = re.sub(r"\]\((\.\./[^)#]+)(#[^)]*)?\)", relink, markdown)
    return re.sub(r"`[^`\n]+`", lambda code: code[0].replace(r"\|", "|"), markdown)
