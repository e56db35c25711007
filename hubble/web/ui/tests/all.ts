// The tests of the page in Chromium. They share one fake relay, so they run in turn.

import "./map";
import "./filters";
import "./panel";
import "./health";
import "./access";
import "./load";
