//! The allocator of `causeway`.

/// jemalloc returns the memory of an initial list of half a million addresses, and needs a tenth less for their rows
/// than glibc's allocator.
#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

/// Returns memory to the system half a second after it was freed; jemalloc's default is ten seconds. Large allocations begin
/// at a page: at a random place each takes one more, which is 6 % of the store's chunks.
///
/// The settings are part of the binary, so that every build has them. `_RJEM_MALLOC_CONF` in the environment overrides
/// them.
#[used]
#[expect(unsafe_code, reason = "jemalloc looks its settings up by the name of this symbol")]
// SAFETY: jemalloc declares `const char *malloc_conf` under this name as a weak symbol, to be defined by the program, and
// only reads it. A reference to an array is such a pointer, and the text ends with a zero byte.
#[unsafe(export_name = "_rjem_malloc_conf")]
static SETTINGS: &[u8; 58] = b"dirty_decay_ms:500,muzzy_decay_ms:0,cache_oblivious:false\0";
