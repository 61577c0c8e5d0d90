# Builds the library; `make OUT=/path/of/the/library.so` elsewhere. SANITIZE=address,undefined checks it as it runs.
OUT ?= libshared_folder_c.so
SANITIZE ?=
CFLAGS ?= -O2 -g
SOURCES = backend.c engine.c config.c store.c log.c snapshot.c format.c
HEADERS = engine.h config.h store.h format.h ../../consensus/plugin/include/quorate_consensus.h

$(OUT): $(SOURCES) $(HEADERS)
	$(CC) -std=c23 -D_GNU_SOURCE -Wall -Wextra -Werror -fvisibility=hidden -fPIC -shared -pthread $(CFLAGS) \
	    $(if $(SANITIZE),-fsanitize=$(SANITIZE) -fno-omit-frame-pointer) -I../../consensus/plugin/include \
	    -o $@ $(SOURCES)

.PHONY: clean
clean:
	rm -f libshared_folder_c.so
