import SpineClient
import WireProtocol

extension SpineError {
    /// The message with the `spinectl` option or verb that helps; nil if there is none.
    package var advice: String? {
        remedy.map { [message, detail, $0].compactMap(\.self).joined(separator: ": ") }
    }

    package var remedy: String? {
        if message == EtcdError.permissionDenied.message {
            "`spinectl user get NAME` and `role get ROLE` show the user's rights"
        } else if message == EtcdError.userEmpty.message {
            "this cluster needs a user; give --credentials FILE, or set SPINE_USER and SPINE_PASSWORD"
        } else if message.hasSuffix("the port may require TLS") {
            "give --cacert FILE, and endpoints without http://"
        } else {
            nil
        }
    }
}
