<?php
// As in the official image, each setting comes from a variable, or from the file in NAME_FILE.
foreach (['DB_HOST', 'DB_NAME', 'DB_USER', 'DB_PASSWORD', 'AUTH_KEY'] as $name) {
    $file = getenv("WORDPRESS_{$name}_FILE");
    define($name, $file ? trim(file_get_contents($file)) : getenv("WORDPRESS_$name"));
}
eval(getenv('WORDPRESS_CONFIG_EXTRA') ?: '');

// No checks for updates.
define('WP_HTTP_BLOCK_EXTERNAL', true);
define('DISABLE_WP_CRON', true);
