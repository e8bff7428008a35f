import module java.base;
import quickfix.*;

/**
 * QuickFIX/J as a client of the gateway, over TLS, with its own dictionaries and all validation.
 *
 * <p>Arguments: port, certificate, password, then BEGINSTRING:SENDERCOMPID:TARGETCOMPID for each session. A line of
 * input is a SenderCompID, a space and a message's fields from MsgType on. A line of output is an event (logon,
 * message or fault), a SenderCompID and a message. The application passes on every message, and filters nothing.
 */
public class Counterparty extends ApplicationAdapter {
    private final String password;

    Counterparty(String password) {
        this.password = password;
    }

    static void main(String[] arguments) throws Exception {
        SessionSettings settings = settings(arguments[0], trustStore(arguments[1]));
        Map<String, SessionID> sessions = new HashMap<>();
        for (int at = 3; at < arguments.length; at++) {
            String[] parts = arguments[at].split(":");
            SessionID id = new SessionID(parts[0], parts[1], parts[2]);
            sessions.put(parts[1], id);
            settings.setString(id, "BeginString", parts[0]);
            if (id.isFIXT()) {
                settings.setString(id, "DefaultApplVerID", "FIX.5.0SP2");
                settings.setString(id, "TransportDataDictionary", "FIXT11.xml");
                settings.setString(id, "AppDataDictionary", "FIX50SP2.xml");
            } else {
                settings.setString(id, "DataDictionary", "FIX44.xml");
            }
        }
        LogFactory noLog = new CompositeLogFactory(new LogFactory[0]);
        SocketInitiator initiator = new SocketInitiator(
            new Counterparty(arguments[2]), new MemoryStoreFactory(), settings, noLog, new DefaultMessageFactory());
        initiator.start();
        DataDictionary fix44 = new DataDictionary("FIX44.xml");
        DataDictionary fixt = new DataDictionary("FIXT11.xml");
        DataDictionary fix50 = new DataDictionary("FIX50SP2.xml");
        BufferedReader input = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.ISO_8859_1));
        for (String line; (line = input.readLine()) != null; ) {
            String[] parts = line.split(" ", 2);
            SessionID id = sessions.get(parts[0]);
            DataDictionary application = id.isFIXT() ? fix50 : fix44;
            Message message = new Message();
            String frame = "8=" + id.getBeginString() + "\0019=0\001" + parts[1] + "10=000\001";
            message.fromString(frame, id.isFIXT() ? fixt : fix44, application, false);
            try {
                application.validate(message, true);
                Session.sendToTarget(message, id);
            } catch (Exception error) {
                report("fault", id, error + " in " + message);
            }
        }
        initiator.stop();
    }

    private static String trustStore(String certificate) throws Exception {
        KeyStore store = KeyStore.getInstance("JKS");
        store.load(null, null);
        try (FileInputStream in = new FileInputStream(certificate);
                FileOutputStream out = new FileOutputStream(certificate + ".jks")) {
            store.setCertificateEntry("gateway", CertificateFactory.getInstance("X.509").generateCertificate(in));
            store.store(out, "public".toCharArray());
        }
        return certificate + ".jks";
    }

    private static SessionSettings settings(String port, String trustStore) {
        SessionSettings settings = new SessionSettings();
        String[][] values = {
            {"ConnectionType", "initiator"}, {"SocketConnectHost", "127.0.0.1"}, {"SocketConnectPort", port},
            {"NonStopSession", "Y"}, {"HeartBtInt", "30"}, {"ReconnectInterval", "1"}, {"LogonTimeout", "60"},
            {"UseDataDictionary", "Y"}, {"ValidateIncomingMessage", "Y"}, {"AllowUnknownMsgFields", "N"},
            {"ValidateUserDefinedFields", "Y"}, {"ValidateUnorderedGroupFields", "Y"}, {"SocketUseSSL", "Y"},
            {"SocketTrustStore", trustStore}, {"SocketTrustStorePassword", "public"},
            {"SocketKeyStore", trustStore}, {"SocketKeyStorePassword", "public"},
            // Under TLS 1.3 this version often leaves the answer to its Logon unread until the next heartbeat.
            {"EnabledProtocols", "TLSv1.2"},
        };
        for (String[] each : values) {
            settings.setString(each[0], each[1]);
        }
        return settings;
    }

    private static void report(String event, SessionID id, Object message) {
        IO.println(event + " " + id.getSenderCompID() + " " + message);
    }

    private static boolean is(Message message, String type) {
        return message.getHeader().getOptionalString(35).orElse("").equals(type);
    }

    @Override
    public void onLogon(SessionID id) {
        report("logon", id, "");
    }

    @Override
    public void toAdmin(Message message, SessionID id) {
        if (is(message, "A")) {
            message.setString(554, password);
        } else if (is(message, "3") || (is(message, "5") && message.isSetField(58))) {
            report("fault", id, message);
        }
    }

    @Override
    public void fromAdmin(Message message, SessionID id) {
        if (is(message, "3")) {
            report("fault", id, message);
        }
    }

    @Override
    public void toApp(Message message, SessionID id) {
        if (is(message, "j")) {
            report("fault", id, message);
        }
    }

    @Override
    public void fromApp(Message message, SessionID id) {
        report("message", id, message);
    }
}
