<?php
/**
 * Plugin Name: Wait for all hosts
 * Description: Answers an upload only when every host has the file and its thumbnails.
 *
 * Install it in wp-content/mu-plugins, together with pickbox.php from the recipe for uploads.
 */

add_filter('wp_generate_attachment_metadata', function ($metadata, $attachment) {
    $file = get_attached_file($attachment);
    // The thumbnails are in the same directory. If the wait fails, the upload still succeeds.
    if ($file && function_exists('pickbox_publish')) {
        pickbox_publish(dirname($file));
    }
    return $metadata;
}, PHP_INT_MAX, 2);
