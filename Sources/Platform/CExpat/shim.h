// Debian 13's Expat deprecates the functions that give a position, and Debian 12's lacks their successors.
#include <expat_external.h>
#undef XML_ATTR_DEPRECATED
#define XML_ATTR_DEPRECATED(message)
#include <expat.h>
