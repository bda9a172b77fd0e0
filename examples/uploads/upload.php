<?php
// Stores the form field "file" under a random name, and answers with its address.

$upload = $_FILES['file'] ?? null;
if (($upload['error'] ?? null) !== UPLOAD_ERR_OK) {
    http_response_code(400);
    exit("The form has no complete file.\n");
}

$name = bin2hex(random_bytes(16));
$path = "/srv/shared/uploads/$name";
if (!move_uploaded_file($upload['tmp_name'], $path)) {
    throw new RuntimeException("cannot write $path");
}

// wait.conf sets this.
if (isset($_SERVER['WAIT_FOR_ALL_HOSTS'])) {
    require __DIR__ . '/pickbox.php';
    pickbox_publish($path);
}

http_response_code(201);
header("Location: /uploads/$name");
echo "/uploads/$name\n";
