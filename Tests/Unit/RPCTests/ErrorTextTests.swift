import Glibc
import NIOCore
import NIOHTTP2
import Testing
import TransportSecurity

@Suite struct ErrorTextTests {
    private struct Position {
        var lastIndex = 7
        var lastTerm: Int? = 2
    }

    private enum Failure: Error {
        case invalidUTF8Text
        case appliedAheadOfLog(appliedIndex: Int, lastIndex: Int)
        case behindRecord(Position)
        case readFailed(any Error)
    }

    private struct TooSlow: Error {}

    @Test func libraryErrorsNameTheirCause() {
        let refused = IOError(errnoCode: ECONNREFUSED, reason: "connect(descriptor:addr:size:)")
        #expect(ErrorText.describe(refused) == "Connection refused")
        #expect(
            ErrorText.describe(ChannelError.connectTimeout(.seconds(2)))
                == "timed out after 2000 ms")
        #expect(ErrorText.describe(CancellationError()) == "cancelled")
        #expect(ErrorText.describe(NIOHTTP2Errors.badClientMagic()) == "bad client magic")
    }

    @Test func valuesWithoutADescriptionAreSpelledOut() {
        #expect(ErrorText.describe(TooSlow()) == "too slow")
        #expect(ErrorText.describe(Failure.invalidUTF8Text) == "invalid UTF8 text")
        #expect(
            ErrorText.describe(Failure.appliedAheadOfLog(appliedIndex: 5, lastIndex: 3))
                == "applied ahead of log: applied index 5, last index 3")
        #expect(
            ErrorText.describe(value: Failure.behindRecord(Position()))
                == "behind record: last index 7, last term 2")
        #expect(
            ErrorText.describe(Failure.readFailed(IOError(errnoCode: EIO, reason: "read")))
                == "read failed: Input/output error")
    }
}
