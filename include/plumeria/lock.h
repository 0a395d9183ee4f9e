/* libplumeria-lock: locks that programs on several machines share, kept by `plumeria serve`.
 *
 * A lock is a name. Any number of holders share it, or one has it alone. It is held under a lease
 * that a thread of the library renews: a program that dies, is stopped or is cut off loses its
 * locks after at most one lease (10 s unless the server says otherwise), and others go on. One that
 * merely hangs keeps them, unless `plumeria serve --revoke-deadline` limits how long others wait.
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
 * What is released stays with this program until another one asks for it, or for up to an hour, and
 * is then given up without anybody here noticing: to acquire it again before costs no message. Two
 * acquisitions with the same fence number had no other client between them that was in conflict, so
 * only this one can have changed what was read under the first.
 *
 * Errors   Functions return 0 or a number of errno.h:
 *            EINVAL        a name, table, mode, range, address or TLS directory that cannot be
 *            EBUSY         a try: somebody uses the lock
 *            ETIMEDOUT     the lock was not free in time, or nobody answered
 *            EPROTO        the server is of another version, or a certificate is wrong or missing
 *            EINTR         a signal handler has run while this thread waited
 *            ECANCELED     plumeria_lock_stop_now(), or the client is being closed
 *            ESTALE        the lease was lost, or the lock released before
 *            EAGAIN        only of plumeria_lock_check(): the lease could not be renewed in time
 *            EPERM         the client belongs to a process that has forked this one
 *            EDEADLK       plumeria_lock_close() in a callback
 *          After any of them nothing is held and nothing waits. Outages of the server are waited
 *          out by the library, and after a lost lease it gets itself a new one: what waits goes on
 *          waiting, only what was held is lost.
 *
 * Threads  All functions may be called by any thread, and in callbacks. Within one client, too,
 *          locks exclude each other: who waits for what he holds himself waits for ever.
 *
 * Fork     A child has no part in its parent's clients: there every call returns EPERM and does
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

/* What a holder is told. */
enum {
  PLUMERIA_LOCK_REVOKE = 1,    /* somebody waits to have it alone: release it when you can */
  PLUMERIA_LOCK_DOWNGRADE = 2, /* somebody waits to share it: downgrade or release it */
  PLUMERIA_LOCK_SUSPENDED = 3, /* the lease may run out: do nothing under the lock until … */
  PLUMERIA_LOCK_RESUMED = 4,   /* … it was renewed, or */
  PLUMERIA_LOCK_LOST = 5       /* others have it: what is under way must end */
};
/* `lock` is for this call: it may be downgraded and released whatever other threads do with theirs,
 * and is not freed. */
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

/* Connects to HOST:PORT or unix:PATH (NULL: the environment's PLUMERIA_STORE) and gets a lease. */
int plumeria_lock_open(plumeria_lock_client** client, const char* store,
                       const plumeria_lock_options* options);
/* Ends all waits, gives up all locks and ends the lease. What was held is still to be freed. */
int plumeria_lock_close(plumeria_lock_client* client);

/* Waits for the lock. On success `*lock` is to be freed, else it is NULL. */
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
 * What is written to under the lock can refuse a smaller number than it has seen.
 * Compare the numbers of ranges only if these overlap: other bytes may be held under an older
 * grant. */
uint64_t plumeria_lock_fence(const plumeria_lock* lock);
/* 0: nobody else can have it now. Else EAGAIN (suspended) or ESTALE. */
int plumeria_lock_check(plumeria_lock* lock);
/* From exclusive to shared; 0 if it is shared already. */
int plumeria_lock_downgrade(plumeria_lock* lock);
/* The hold ends, the handle stays. ESTALE if it had ended before. */
int plumeria_lock_release(plumeria_lock* lock);
/* Releases it if need be and frees the handle. NULL is allowed. */
void plumeria_lock_free(plumeria_lock* lock);

/* A means to end waits, those that begin later too. NULL if there are no descriptors left. */
plumeria_lock_stop* plumeria_lock_stop_new(void);
/* May be called in signal handlers. */
void plumeria_lock_stop_now(plumeria_lock_stop* stop);
/* Only when no wait uses it any more. */
void plumeria_lock_stop_free(plumeria_lock_stop* stop);

/* What the library would tell an operator; by default nobody. For all clients; any thread calls it,
 * and it must not call this library. */
void plumeria_lock_log(void (*line)(const char* text));

#ifdef __cplusplus
}
#endif
#pragma GCC visibility pop

#endif
