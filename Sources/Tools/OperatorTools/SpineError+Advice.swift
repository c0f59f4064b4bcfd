import SpineClient
import WireProtocol

extension SpineError {
    /// The message with the `spinectl` option or verb that helps; nil if there is none.
    package var advice: String? { remedy.map { "\(message): \($0)" } }

    package var remedy: String? {
        if message == EtcdError.permissionDenied.message {
            "the user's roles do not allow this; `spinectl user get NAME` and `role get ROLE` show them"
        } else if message == EtcdError.userEmpty.message {
            "this cluster needs a user; give --credentials FILE, or set SPINE_USER and SPINE_PASSWORD"
        } else if message.hasSuffix("the port may require TLS") {
            "give --cacert FILE, and endpoints without http://"
        } else {
            nil
        }
    }
}
