// The client's half of a TLS 1.3 handshake, for a fraction of the server's CPU: no SSL objects, no
// certificate checked, no algorithm fetched twice. RFC 8446, sections 4.4, 5.2 and 7.
//
// Our private key is 1. So our share is X25519's base point, and the secret that both sides have is
// the server's own share: nothing to compute. The server works as hard as for any other key.
#pragma once
#include "client.h"
#include <openssl/sha.h>
#pragma GCC diagnostic ignored "-Wdeprecated-declarations"  // EVP is slower for short texts

#define HASH SHA256_DIGEST_LENGTH
#define TAG 16

enum { CHANGE_CIPHER_SPEC = 20, ALERT = 21, HANDSHAKE = 22, DATA = 23 };  // types of records
enum { SERVER_HELLO = 2, FINISHED = 20 };  // types of handshake messages

typedef struct {
  unsigned char key[16], iv[12], sequence;  // no direction has 256 records
} Keys;

typedef struct {
  SHA256_CTX transcript;
  unsigned char secret[HASH], client_secret[HASH];  // of the handshake
  Keys server, client;
  int finished;
} Handshake;

static const unsigned char client_hello[] = {
  HANDSHAKE, 3, 1, 0, 140,
  1, 0, 0, 136, 3, 3,
  's', 't', 'o', 'r', 'm', 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0,  // random
  0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0,
  0, 0, 2, 0x13, 1, 1, 0,  // no session; TLS_AES_128_GCM_SHA256; no compression
  0, 93,
  0, 0, 0, 14, 0, 12, 0, 0, 9, 'l', 'o', 'c', 'a', 'l', 'h', 'o', 's', 't',
  0, 10, 0, 4, 0, 2, 0, 29,                    // groups: X25519
  0, 13, 0, 8, 0, 6, 4, 3, 8, 4, 4, 1,         // signatures: ECDSA P-256, RSA-PSS, RSA in the chain
  0, 43, 0, 3, 2, 3, 4,                        // versions: 1.3
  0, 45, 0, 2, 1, 1,                           // resumes with a new key exchange: wants tickets
  0, 51, 0, 38, 0, 36, 0, 29, 0, 32, 9, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0,
  0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0,
};

static EVP_CIPHER_CTX *sealing, *opening;
static SHA256_CTX hello_transcript;  // of the ClientHello alone
static unsigned char early_secret[HASH], nothing[HASH], hash_of_nothing[HASH];

static void hmac(const unsigned char *key, const void *text, size_t length, unsigned char *output) {
  unsigned char inner[SHA256_CBLOCK], outer[SHA256_CBLOCK];
  for (int index = 0; index < SHA256_CBLOCK; index++) {
    unsigned char byte = index < HASH ? key[index] : 0;
    inner[index] = byte ^ 0x36;
    outer[index] = byte ^ 0x5c;
  }
  SHA256_CTX hash;
  SHA256_Init(&hash);
  SHA256_Update(&hash, inner, sizeof inner);
  SHA256_Update(&hash, text, length);
  SHA256_Final(inner, &hash);
  SHA256_Init(&hash);
  SHA256_Update(&hash, outer, sizeof outer);
  SHA256_Update(&hash, inner, HASH);
  SHA256_Final(output, &hash);
}

// HKDF-Expand-Label, for up to 32 bytes. `transcript` is a hash, or NULL.
static void expand(
    const unsigned char *secret, const char *label, const unsigned char *transcript,
    unsigned char *output, unsigned char length) {
  size_t end = 9 + strlen(label);
  unsigned char text[64] = {0, length, (unsigned char)(end - 3), 't', 'l', 's', '1', '3', ' '};
  unsigned char full[HASH];
  memcpy(text + 9, label, end - 9);
  text[end++] = transcript ? HASH : 0;
  if (transcript) memcpy(text + end, transcript, HASH), end += HASH;
  text[end++] = 1;
  hmac(secret, text, end, full);
  memcpy(output, full, length);
}

static void set_keys(Keys *keys, const unsigned char *secret) {
  expand(secret, "key", NULL, keys->key, sizeof keys->key);
  expand(secret, "iv", NULL, keys->iv, sizeof keys->iv);
  keys->sequence = 0;
}

static void hash_so_far(const Handshake *handshake, unsigned char *output) {
  SHA256_CTX copy = handshake->transcript;
  SHA256_Final(output, &copy);
}

static void prepare_handshakes(void) {
  EVP_CIPHER *cipher = EVP_CIPHER_fetch(NULL, "AES-128-GCM", NULL);
  sealing = EVP_CIPHER_CTX_new();
  opening = EVP_CIPHER_CTX_new();
  EVP_EncryptInit_ex(sealing, cipher, NULL, NULL, NULL);
  EVP_DecryptInit_ex(opening, cipher, NULL, NULL, NULL);
  SHA256_Init(&hello_transcript);
  SHA256_Update(&hello_transcript, client_hello + 5, sizeof client_hello - 5);
  SHA256(nothing, 0, hash_of_nothing);
  hmac(nothing, nothing, HASH, early_secret);
  expand(early_secret, "derived", hash_of_nothing, early_secret, HASH);
}

static void begin_handshake(Handshake *handshake) {
  handshake->transcript = hello_transcript;
  handshake->finished = 0;
}

static void next_nonce(Keys *keys, unsigned char *nonce) {
  memcpy(nonce, keys->iv, sizeof keys->iv);
  nonce[sizeof keys->iv - 1] ^= keys->sequence++;
}

// Writes a record, and returns its length.
static int seal(
    Keys *keys, unsigned char type, const void *text, int length, unsigned char *record) {
  int sealed = length + 1 + TAG, count;
  unsigned char nonce[sizeof keys->iv], *body = record + 5;
  unsigned char head[] = {DATA, 3, 3, (unsigned char)(sealed >> 8), (unsigned char)sealed};
  memcpy(record, head, sizeof head);
  next_nonce(keys, nonce);
  EVP_EncryptInit_ex(sealing, NULL, NULL, keys->key, nonce);
  EVP_EncryptUpdate(sealing, NULL, &count, record, 5);
  EVP_EncryptUpdate(sealing, body, &count, text, length);
  EVP_EncryptUpdate(sealing, body + length, &count, &type, 1);
  EVP_EncryptFinal_ex(sealing, body + length + 1, &count);
  EVP_CIPHER_CTX_ctrl(sealing, EVP_CTRL_AEAD_GET_TAG, TAG, body + length + 1);
  return 5 + sealed;
}

// Decrypts in place, and returns the type. The tag is not checked: wrong bytes are no answer.
static int open_record(Keys *keys, unsigned char *body, int *length) {
  unsigned char nonce[sizeof keys->iv];
  next_nonce(keys, nonce);
  EVP_DecryptInit_ex(opening, NULL, NULL, keys->key, nonce);
  EVP_DecryptUpdate(opening, body, length, body, *length > TAG ? *length - TAG : 0);
  while (*length > 0 && !body[*length - 1]) --*length;  // padding
  return *length > 0 ? body[--*length] : 0;
}

// Finds the server's share, and derives the keys of the handshake from it. 0 if there is none.
static int take_server_hello(Handshake *handshake, const unsigned char *message, int length) {
  int at = 44;  // the first extension
  while (at + 40 <= length && message[at + 1] != 51) at += 4 + message[at + 3];
  if (message[0] != SERVER_HELLO || at + 40 > length) return 0;
  unsigned char transcript[HASH], secret[HASH];
  SHA256_Update(&handshake->transcript, message, (size_t)length);
  hash_so_far(handshake, transcript);
  hmac(early_secret, message + at + 8, 32, handshake->secret);
  expand(handshake->secret, "s hs traffic", transcript, secret, HASH);
  set_keys(&handshake->server, secret);
  expand(handshake->secret, "c hs traffic", transcript, handshake->client_secret, HASH);
  set_keys(&handshake->client, handshake->client_secret);
  return HANDSHAKE;
}

static int ends_with_finished(const unsigned char *messages, int length) {
  int type = 0;
  for (int at = 0; at + 4 <= length; at += 4 + (messages[at + 2] << 8 | messages[at + 3])) {
    type = messages[at];
  }
  return type == FINISHED;
}

// Takes the body of a whole record, and decrypts it in place. Returns what it held: DATA; FINISHED,
// after which `finish` is next; HANDSHAKE, which needs no answer; anything else is a refusal.
static int take_record(Handshake *handshake, int type, unsigned char *body, int *length) {
  if (type == CHANGE_CIPHER_SPEC) return HANDSHAKE;
  if (type == HANDSHAKE) return take_server_hello(handshake, body, *length);
  if (type == DATA) type = open_record(&handshake->server, body, length);
  if (type != HANDSHAKE || handshake->finished) return type;
  SHA256_Update(&handshake->transcript, body, (size_t)*length);
  return ends_with_finished(body, *length) ? FINISHED : HANDSHAKE;
}

// Writes our Finished and the request behind it, and returns their length.
static int finish(Handshake *handshake, const char *text, int length, unsigned char *output) {
  unsigned char transcript[HASH], secret[HASH], message[4 + HASH] = {FINISHED, 0, 0, HASH};
  hash_so_far(handshake, transcript);
  expand(handshake->client_secret, "finished", NULL, secret, HASH);
  hmac(secret, transcript, HASH, message + 4);
  int sealed = seal(&handshake->client, HANDSHAKE, message, sizeof message, output);
  expand(handshake->secret, "derived", hash_of_nothing, secret, HASH);
  hmac(secret, nothing, HASH, handshake->secret);
  expand(handshake->secret, "s ap traffic", transcript, secret, HASH);
  set_keys(&handshake->server, secret);
  expand(handshake->secret, "c ap traffic", transcript, secret, HASH);
  set_keys(&handshake->client, secret);
  handshake->finished = 1;
  return sealed + seal(&handshake->client, DATA, text, length, output + sealed);
}
