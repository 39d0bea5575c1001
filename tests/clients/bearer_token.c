/* With LD_PRELOAD, gives psql 18 the token in BEARER_TOKEN. libpq's own flow needs a browser, and a build with libcurl. */
#include <libpq-fe.h>
#include <stdlib.h>

static int supply(PGauthData kind, PGconn *connection, void *data) {
    if (kind != PQAUTHDATA_OAUTH_BEARER_TOKEN) {
        return PQdefaultAuthDataHook(kind, connection, data);
    }
    ((PGoauthBearerRequest *)data)->token = getenv("BEARER_TOKEN");
    return 1;
}

__attribute__((constructor)) static void install(void) { PQsetAuthDataHook(supply); }
