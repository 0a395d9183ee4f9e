/* libplumeria-lock: locks that programs on several machines share, kept by `plumeria serve`.
 *
 * A lock is a name. Any number of holders share it, or one holds it exclusively. Locks are held
 * under a lease that a thread of the library renews. A program that dies, is stopped or is cut off
 * loses its locks after at most one lease duration (10 s unless the server says otherwise). A
 * program that merely hangs keeps them, unless `plumeria serve --revoke-deadline` sets a limit.
 *
 *   plumeria_lock_client *client;
 *   int error = plumeria_lock_open(&client, "192.0.2.1:7411", NULL);
 *   plumeria_lock *lock;
 *   plumeria_lock_request request = {.name = "x"};
 *   if (!error) error = plumeria_lock_acquire(client, &request, &lock);
 *   if (!error) {
 *     write_with_fence(plumeria_lock_fence(lock));
 *     plumeria_lock_free(lock);
 *   }
 *
 * The library keeps a released lock until another program asks for it, or for up to an hour. Until
 * then, acquiring it again costs no message. If two acquisitions have the same fence number, no
 * other client held the lock in a conflicting mode between them. So only this client can have
 * changed what was read under the first.
 *
 * Errors   Functions return 0 or an errno value:
 *            EINVAL        an invalid name, table, mode, range, timeout, address or TLS directory
 *            EBUSY         a try found the lock in use
 *            ETIMEDOUT     the lock was not free in time, or the server did not answer
 *            EPROTO        the server is of another version, or a certificate is wrong or missing
 *            EROFS         an exclusive lock was asked for with a read-only certificate
 *            ENOLCK        this machine has as many locks or ranges as the server allows
 *            EINTR         a signal handler has run while this thread waited
 *            ECANCELED     plumeria_lock_stop_now(), or the client is being closed
 *            ESTALE        the lease was lost, or the lock released before
 *            EAGAIN        only from plumeria_lock_check(): the lease could not be renewed in time
 *            EPERM         the client was opened before a fork, by the parent
 *            EDEADLK       plumeria_lock_close() in a callback
 *          A failed acquisition holds nothing and leaves no request waiting. The library waits out
 *          outages of the server, and gets a new lease if it loses one. Waiting calls then go on
 *          waiting, and only the locks that were held are lost.
 *
 * Threads  All functions may be called by any thread, and in callbacks. Locks also exclude each
 *          other within one client, so a thread that waits for a lock that it holds deadlocks.
 *
 * Fork     A child cannot use its parent's clients: every call on them returns EPERM and does
 *          nothing. It may open a client of its own. Descriptors are closed by exec.
 */
#ifndef PLUMERIA_LOCK_H
#define PLUMERIA_LOCK_H

#include <stdint.h>

#pragma GCC visibility push(default)
#ifdef __cplusplus
extern "C" {
#endif

typedef struct plumeria_lock_client plumeria_lock_client; /* a lease, and two threads */
typedef struct plumeria_lock plumeria_lock;               /* one hold on one lock */
typedef struct plumeria_lock_stop plumeria_lock_stop;     /* ends waits */

enum { PLUMERIA_LOCK_EXCLUSIVE = 0, PLUMERIA_LOCK_SHARED = 1 }; /* modes */
enum { PLUMERIA_LOCK_FOR_EVER = 0, PLUMERIA_LOCK_TRY = -1 };    /* timeout_ms */

/* The events that a handler receives. */
enum {
  PLUMERIA_LOCK_REVOKE = 1,    /* a request for exclusive waits: release it when you can */
  PLUMERIA_LOCK_DOWNGRADE = 2, /* a request for shared waits: downgrade or release it */
  PLUMERIA_LOCK_SUSPENDED = 3, /* the lease may run out: do nothing under the lock for now */
  PLUMERIA_LOCK_RESUMED = 4,   /* the lease was renewed: work may continue */
  PLUMERIA_LOCK_LOST = 5       /* others may have the lock: work under it must end */
};
/* `lock` is valid during the call, whatever other threads do with their handles. The handler may
 * downgrade or release it, but must not free it. */
typedef void (*plumeria_lock_handler)(void* context, plumeria_lock* lock, int event);

typedef struct plumeria_lock_options {
  const char* label; /* what `plumeria locks` calls this program; NULL: host, number and name */
  int timeout_ms;    /* for the first answer; 0: 10 s */
  const char* tls;   /* directory of `plumeria cert issue`; NULL: PLUMERIA_TLS, or in the clear */
} plumeria_lock_options;

typedef struct plumeria_lock_request {
  const char* name;         /* 1 to 4096 bytes */
  const char* table;        /* names of different tables are different locks; NULL: "default" */
  int mode;                 /* PLUMERIA_LOCK_EXCLUSIVE unless set */
  int timeout_ms;           /* how long to wait; PLUMERIA_LOCK_FOR_EVER unless set */
  plumeria_lock_stop* stop; /* what else ends the wait, or NULL */
  plumeria_lock_handler handler; /* told what happens to the lock while it is held, or NULL */
  void* context;
  /* Called once when neither handler nor acquired() will be called (again), also after errors. */
  void (*forget)(void* context);
  /* Only `length` bytes from `offset` on; length 0: all from there on. Unless set: the whole lock.
   * Holders conflict only where their bytes overlap. */
  uint64_t offset, length;
} plumeria_lock_request;

/* Connects to HOST:PORT or unix:PATH (NULL: the environment's PLUMERIA_STORE) and gets a lease. For
 * a store on a pool, list all of its `plumeria lockd` servers: HOST:PORT,HOST:PORT. */
int plumeria_lock_open(plumeria_lock_client** client, const char* store,
                       const plumeria_lock_options* options);
/* Ends all waits, releases all locks and ends the lease. Lock handles must still be freed. */
int plumeria_lock_close(plumeria_lock_client* client);

/* Waits for the lock. On success the caller must free `*lock`; on failure it is NULL. */
int plumeria_lock_acquire(plumeria_lock_client* client, const plumeria_lock_request* request,
                          plumeria_lock** lock);
/* Does not wait: `acquired` is called later, once, with an error or a lock that is to be freed. It
 * is not called if this returns an error itself. */
typedef void (*plumeria_lock_acquired)(void* context, int error, plumeria_lock* lock);
int plumeria_lock_acquire_later(plumeria_lock_client* client, const plumeria_lock_request* request,
                                plumeria_lock_acquired acquired);

/* Callbacks come on one thread of the client, one after the other. They may take their time, and
 * wait (also for locks); the lease is renewed meanwhile. */

/* The number of this grant: greater than that of every earlier one of this lock.
 * A resource that is written under the lock can refuse a smaller number than it has seen.
 * Compare the numbers of ranges only if these overlap: other bytes may be held under an older
 * grant. */
uint64_t plumeria_lock_fence(const plumeria_lock* lock);
/* Returns 0 if the lock is surely still held, EAGAIN while suspended, or ESTALE. */
int plumeria_lock_check(plumeria_lock* lock);
/* From exclusive to shared; 0 if it is shared already. */
int plumeria_lock_downgrade(plumeria_lock* lock);
/* Releases the lock but keeps the handle. Returns ESTALE if it was already released or lost. */
int plumeria_lock_release(plumeria_lock* lock);
/* Releases it if need be and frees the handle. NULL is allowed. */
void plumeria_lock_free(plumeria_lock* lock);

/* Creates an object that ends present and future waits. NULL if there are no descriptors left. */
plumeria_lock_stop* plumeria_lock_stop_new(void);
/* May be called in signal handlers. */
void plumeria_lock_stop_now(plumeria_lock_stop* stop);
/* Only when no wait uses it any more. */
void plumeria_lock_stop_free(plumeria_lock_stop* stop);

/* Sets the function that receives the log lines of all clients; by default they are discarded. Any
 * thread may call it, and it must not call this library. */
void plumeria_lock_log(void (*line)(const char* text));

#ifdef __cplusplus
}
#endif
#pragma GCC visibility pop

#endif
