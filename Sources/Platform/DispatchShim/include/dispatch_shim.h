// Linking this target replaces open(2); it has nothing to call. See open.c.
#pragma once
